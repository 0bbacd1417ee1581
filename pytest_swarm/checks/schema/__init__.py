"""The schema check: finds the schema changes that can break the old version, and a migration's locks and lost rows.

Start at `check.py`, which connects the check to the measurement. `watch.py` observes the databases, which it reads
through `stack/database/`. `comparison.py` finds the breaking changes between two snapshots, and `migration_watch.py`
samples locks and finds rewritten tables. `row_history.py` follows rows by the hashes of their keys (`key_windows.py`,
and `sqlite_rows.py` for a file). `table_use.py` samples the server's statistics, and `statistics.py` decides whether
they prove that the old version uses a changed table. `problems.py` explains the result.
"""
