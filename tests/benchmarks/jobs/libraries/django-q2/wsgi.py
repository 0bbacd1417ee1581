import django

django.setup()

from web import application  # noqa: E402, F401 - Django Q's models need the setup
