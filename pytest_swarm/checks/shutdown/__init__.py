"""The shutdown check: stops a task while requests are in flight, and explains why it abandoned any of them.

`check.py` connects the check to the measurement, and adds its audit to the result. A front end runs the check after the
load; for a test, `plugin/shutdown.py` decides when. Start at `trial.py`, which tests one version of one service.

1. `after_loads.py` chooses the services and versions to test, and `explicit.py` serves `Service.check_shutdown`.
   `traffic.py` chooses the request, and `tasks.py` the task.
2. `task_stop.py` runs `probe/` with the node's Python, in the task's network namespace. The probe keeps requests in
   flight (`probe/suspensions.py`), signals the task itself so that it knows the exact moment, and samples the
   server's sockets. It reads responses by the load generator's rules.
3. `observation.py` counts the abandoned requests and the evidence of one stop. `confirmation.py` decides whether
   further stops are needed.
4. After a fault, `trial.py` tries another signal, and the old version, which may have the same fault. `diagnosis.py`
   names the cause, and `advice.py` describes it, with a fix from `launcher_fixes.py` or `server_fixes.py`.
5. `problems.py` explains the result in the verdict.
"""
