"""Renders results: terminal, `summary.json`, `report.html`, JUnit and GitHub."""
