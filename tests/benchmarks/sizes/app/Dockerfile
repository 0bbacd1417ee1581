FROM pr-python:1
ARG LIBRARIES=0
RUN for each in $(seq $LIBRARIES); do dd if=/dev/urandom of=/library$each bs=1M count=50; done
COPY . /app/
CMD ["python3", "server.py"]
