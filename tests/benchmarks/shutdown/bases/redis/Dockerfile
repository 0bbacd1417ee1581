FROM releases-base:1
COPY root /
CMD ["redis-server", "--protected-mode", "no", "--save", ""]
