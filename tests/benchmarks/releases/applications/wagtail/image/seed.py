import django
from django.apps import apps

django.setup()
users = apps.get_model("auth.User").objects
if not users.exists():
    ann = users.create_superuser("ann", "ann@example.com", "correct-horse")
    page = apps.get_model("wagtailcore.Page")
    about = page.objects.get(depth=2).add_child(instance=page(title="About", slug="about"))
    about.save_revision(user=ann, log_action=True).publish()
