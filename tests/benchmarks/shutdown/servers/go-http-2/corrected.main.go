package main

import (
	"context"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	server := &http.Server{Handler: routes()}
	listener, err := net.Listen("tcp", "0.0.0.0:8080")
	if err != nil {
		log.Fatal(err)
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	go server.Serve(listener)
	<-signals
	log.Print("shutting down")
	if err := server.Shutdown(context.Background()); err != nil {
		log.Fatal(err)
	}
}
