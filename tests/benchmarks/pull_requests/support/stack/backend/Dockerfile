# The base image has the packages of requirements.txt.
FROM pr-support-python:3
WORKDIR /srv
COPY app app
EXPOSE 8000
CMD ["uvicorn", "app.main:app", "--host", "0.0.0.0", "--port", "8000", "--proxy-headers"]
