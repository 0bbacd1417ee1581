FROM shutdown-base:go-sdk AS build
COPY routes.go .
COPY corrected.main.go main.go
RUN go build -o server main.go routes.go

FROM releases-base:1
COPY --from=build /app/server .
USER app
HEALTHCHECK --interval=1s --start-period=30s CMD ["wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8080/health"]
CMD ["./server"]
