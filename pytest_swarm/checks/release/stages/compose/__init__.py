"""Runs both versions of a release on a plain Docker Engine, as a back end of the check for version skew."""
