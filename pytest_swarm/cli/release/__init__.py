"""The commands `check`, `skew` and `advise`."""
