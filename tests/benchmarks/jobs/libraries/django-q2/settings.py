SECRET_KEY = "example-secret"
TIME_ZONE = "UTC"
USE_I18N = False  # the image has no translations
INSTALLED_APPS = ["django_q"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "broker", "NAME": "shop", "USER": "shop"}}

# The documentation's example for the ORM broker.
Q_CLUSTER = {
    "name": "DjangORM",
    "workers": 4,
    "timeout": 90,
    "retry": 120,
    "queue_limit": 50,
    "bulk": 10,
    "orm": "default",
    "ALT_CLUSTERS": {"mails": {}},  # our addition: a second queue, which no task uses
}
