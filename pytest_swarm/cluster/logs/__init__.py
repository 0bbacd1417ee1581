"""Reads, archives, masks and saves the logs of tasks.

`task_logs.py` reads a log within a deadline. `log_archive.py` keeps it before its task is deleted. `log_files.py` masks
it only when it is saved, because a run learns secrets until its end. Code that quotes a logged error calls
`LogArchive.keep_around`, so that the size limit does not cut those lines.
"""
