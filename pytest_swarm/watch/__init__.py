"""Optional: measures a URL while any deploy command runs."""
