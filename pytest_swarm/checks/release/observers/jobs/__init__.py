"""Accounts for the background jobs of a release, and finds workers that lose jobs when they stop.

The sweeps cause the jobs, and `background.py` is their observer. `problems.py` explains a stop that loses jobs.
Start at `job_watch.py`, which combines the first three steps.

1. `brokers/watch.py` keeps a probe from `brokers/probe/` beside each broker. Only the probe sees the payloads. It
   reports one record for each *delivery* of a job. A database is a broker too, if `brokers/table_watch.py` finds
   that one of its tables fills while the control pauses the workers, and drains afterwards.
2. `stack_tasks.py` finds the task behind each client of a broker, and the jobs in the workers' logs. A table shows
   no clients, so `table_workers.py` infers the task.
3. `ledger.py` joins that evidence into one *fate* for each delivery, such as finished, failed or lost.
   `unended.py` finds the jobs whose end is missing.
4. `rows.py` turns the deliveries into rows for the sweeps' judge. `observers/service_roles.py` derives from the
   same evidence which services are workers.
5. After the load, `steps/worker_stops/` causes jobs for a copy of each new worker. `worker_stop.py` stops
   the copy with `stop_probe.py`, and `stop_outcome.py` judges the stop.

On any broker, `observers/effects/` counts the jobs by the rows that they write.
"""
