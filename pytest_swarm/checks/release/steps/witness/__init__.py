"""Takes the application as the witness for any store: it must still return what its users created in the release."""
