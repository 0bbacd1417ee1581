"""Creates the schema once: `procrastinate schema --apply` fails if it exists."""

from tasks import app

with app.open():
    if not app.check_connection():
        app.schema_manager.apply_schema()
