FROM shutdown-base:deno
COPY main.ts .
USER app
HEALTHCHECK --interval=1s --start-period=30s CMD ["wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8080/health"]
CMD ["deno", "run", "--allow-net", "main.ts"]
