"""Loads the application that `CASE` names. gunicorn serves it; `python main.py migrate` and `work` are its commands."""

import importlib
import os
import sys

case = importlib.import_module(os.environ["CASE"])
app = case.app

if __name__ == "__main__":
    getattr(case, sys.argv[1])()
else:
    getattr(case, "on_start", lambda: None)()
