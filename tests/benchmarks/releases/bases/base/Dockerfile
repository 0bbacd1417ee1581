FROM scratch
COPY root /
RUN ["/bin/busybox", "--install", "-s", "/bin"]
RUN mkdir -p /tmp /data /app && chmod 1777 /tmp && chown 999 /data \
 && printf 'root:x:0:0::/:/bin/sh\napp:x:999:999::/data:/bin/sh\n' >/etc/passwd \
 && printf 'root:x:0:\napp:x:999:\n' >/etc/group
ENV PATH=/opt/conda/bin:/bin
WORKDIR /app
