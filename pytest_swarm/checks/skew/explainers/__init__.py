"""What the release checks contribute to a verdict. Pure."""
