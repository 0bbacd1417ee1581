"""The application, which migrates as it is created, with a first project."""

import functools
import logging.config

from ihatemoney.models import Person, Project, db
from ihatemoney.run import create_app
from werkzeug.security import generate_password_hash

# The migrations configure logging, which would silence the loggers that report errors.
logging.config.fileConfig = functools.partial(logging.config.fileConfig, disable_existing_loggers=False)
application = create_app()

with application.app_context():
    if not Project.query.count():
        password = generate_password_hash("correct-horse")
        trip = Project(
            id="trip", name="Trip", password=password, contact_email="ann@example.com", default_currency="XXX"
        )
        db.session.add_all([trip, Person(name="Ann", project=trip), Person(name="Bob", project=trip)])
        db.session.commit()
    db.session.remove()
    db.engine.dispose()
