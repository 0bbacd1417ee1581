import django
from django.apps import apps

django.setup()
users = apps.get_model("auth.User").objects
if not users.exists():
    users.create_user("ann", password="correct-horse")
    for client, grant in {"backend": "client-credentials", "mobile": "password"}.items():
        apps.get_model("oauth2_provider.Application").objects.create(
            client_id=client,
            client_secret="client-secret",
            hash_client_secret=False,
            client_type="confidential",
            authorization_grant_type=grant,
        )
