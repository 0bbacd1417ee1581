"""The runs of one pytest session or command: their clusters, baselines and reports."""
