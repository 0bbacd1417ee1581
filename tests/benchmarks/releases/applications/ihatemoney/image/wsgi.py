"""The application, which migrates as it is imported, with a first project."""

import logging

from ihatemoney.models import Person, Project, db
from ihatemoney.wsgi import application
from werkzeug.security import generate_password_hash

# Alembic's logging configuration disables the application's logger, and with it the tracebacks.
application.logger.disabled = False
application.logger.setLevel(logging.ERROR)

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
