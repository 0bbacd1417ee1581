"""Finds what the old and the new version of a release break in each other: a core, two back ends and the replay."""
