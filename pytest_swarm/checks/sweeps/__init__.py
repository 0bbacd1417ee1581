"""The sweeps: run every task of a Locust file in every state of a release, and find the failures that are new.

`check.py` connects them to the measurement. Start at `sweeps.py`, which sweeps each state that the release reaches.
`after_load.py` then sweeps the mixes of versions from `plan.py`, which `mixes.py` and `worker_copies.py` set up.
`changed_code/` finds out which changed code runs, `rehearsal/` stops the new version, and `experiments/` finds out what
a failure depends on. All choose their services from `call_graph.py`.

1. `files.py` has the load generator (`swarm_loadgen.sweep`) run the tasks; `old_file.py` runs a changed file's old
   version. `fault_guard.py` delays a sweep after a fault or a drain, and discards a sweep that one may have disturbed.
2. *Observers* return *rows* of attempts and failures (`analysis/audits/release/observations.py`): `control.py` for
   requests and tasks, `responses.py`, `stack_logs.py`, `tables.py`, `container_files.py`, `emptied_stores.py`,
   `generated.py` for links and forms, and `background.py` for jobs.
   `spans.py` selects the requests of a task that changes versions.
   A row's `Weight` says whether its rate decides, one failure is proof, it can only warn, or an observation is missing.
3. `judge.py` compares the rows with the *control*, the rows of the state `old`, and returns a *cell* for each symptom:
   failed, suspect, passed or untested. It knows no observer. `trials.py` repeats a sweep while a cell is undecided.
4. `views.py` turns the cells into the audit: failed cells become problems, suspect cells warnings, and untested cells
   notes. `reasons.py` names each failure's cause, and `diagnosis.py` groups them. `problems.py` explains the problems,
   and `checks/safety.py` judges the rollout and the rollback.

To add an observer (`tables.py` is a complete example):

1. Add an `Aspect`, and a class that returns rows: `Row(state, subject, attempts=1)`, `failure(...)` or `gap(...)`.
2. Call it from `control` and `sweep` in `sweeps.py`, and append its rows to `self.rows`. For a rate (`Weight.SAMPLE`),
   call it from each attempt in `trials.py` instead.
3. Add its warning to `_WARNINGS` in `analysis/audits/release/sweeps.py`. If it can fail a release, name its cause in
   `reasons.py`, and count it in `SweepAudit.metrics`.
4. Test it without Docker on `Site`, the scripted stack of the sweeps' unit tests. Then run `make reference`.
"""
