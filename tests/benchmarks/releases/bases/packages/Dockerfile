FROM releases-python:3.11
COPY packages $PACKAGES
