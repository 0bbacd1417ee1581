"""Takes the statements of a test suite from a server's log, and replays them on two schemas."""
