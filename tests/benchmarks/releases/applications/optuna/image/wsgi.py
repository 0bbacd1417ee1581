import os

import optuna_dashboard

application = optuna_dashboard.wsgi(os.environ["STORAGE"])
