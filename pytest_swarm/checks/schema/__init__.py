"""The schema check: finds the schema changes that can break the old version, and a migration's locks and lost rows.

Start at `check.py`, which connects the check to the measurement. `watch.py` observes the databases, which it reads
through `stack/database/`. `comparison.py` finds the breaking changes between two snapshots, and `migration_watch.py`
samples locks and finds rewritten tables. `probes.py` reads samples of the rows as hashes (`fingerprints.py`),
`lost_values.py` compares two such readings, and `row_history.py` decides which losses a step has caused.
`table_use.py` samples the server's statistics, and `statistics.py` decides whether they prove that the old version
uses a changed table. `problems.py` explains the result.
"""
