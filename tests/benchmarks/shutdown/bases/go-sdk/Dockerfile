FROM releases-base:1
COPY conda /opt/conda
ENV CGO_ENABLED=0 GOCACHE=/var/cache/go GOFLAGS=-ldflags=-s GOPROXY=off GOTOOLCHAIN=local
# With a warm cache, an application compiles in seconds.
RUN renice 10 $$ && go build net/http os/signal
