FROM shutdown-base:go-sdk AS build
COPY routes.go .
COPY main.go .
RUN go build -o server main.go routes.go

FROM releases-base:1
COPY --from=build /app/server .
USER app
CMD ["./server"]
