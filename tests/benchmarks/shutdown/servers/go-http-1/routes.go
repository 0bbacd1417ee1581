package main

import (
	"io"
	"net/http"
	"time"
)

func routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/{$}", respondAfter(20*time.Millisecond))
	mux.Handle("/instant", respondAfter(0))
	mux.Handle("/slow", respondAfter(4*time.Second))
	mux.Handle("/health", respondAfter(0))
	return mux
}

func respondAfter(delay time.Duration) http.HandlerFunc {
	return func(writer http.ResponseWriter, _ *http.Request) {
		time.Sleep(delay)
		io.WriteString(writer, "ok\n")
	}
}
