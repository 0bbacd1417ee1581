import django
from django.apps import apps

django.setup()
users = apps.get_model("auth.User").objects
if not users.exists():
    ann = users.create_superuser("ann", "ann@example.com", "correct-horse")
    queue = apps.get_model("helpdesk.Queue").objects.create(
        title="Support", slug="support", allow_public_submission=True
    )
    queue.ticket_set.create(
        title="The printer is offline", description="Since Monday.", submitter_email="bob@example.com", assigned_to=ann
    )
