FROM releases-wagtail:common
COPY *.py page.html /app/
ENV DJANGO_SETTINGS_MODULE=settings
CMD ["python", "-m", "gunicorn", "--bind=:8000", "--threads=4", "django.core.wsgi:get_wsgi_application()"]
COPY packages $PACKAGES
RUN mkdir -p templates/wagtailcore && mv page.html templates/wagtailcore && python -m django collectstatic --noinput --link
