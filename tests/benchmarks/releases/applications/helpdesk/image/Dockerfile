FROM releases-helpdesk:common
COPY *.py /app/
ENV DJANGO_SETTINGS_MODULE=settings
CMD ["python", "-m", "gunicorn", "--bind=:8000", "--threads=4", "django.core.wsgi:get_wsgi_application()"]
COPY packages $PACKAGES
RUN python -m django collectstatic --noinput --link
