"""Records a visit to the old version of a release, and replays it against each combination of versions."""
