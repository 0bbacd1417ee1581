FROM shutdown-base:go-sdk AS build
COPY main.go routes.go ./
RUN go build -o server main.go routes.go

FROM shutdown-base:haproxy
COPY --from=build /app/server .
COPY start.sh .
COPY corrected.haproxy.cfg haproxy.cfg
USER app
STOPSIGNAL SIGUSR1
CMD ["sh", "start.sh"]
