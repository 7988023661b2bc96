// tracedapp is a web application whose OpenTelemetry SDK is configured only by the environment. Each request makes a
// span and a log line. With FAIL_EVERY=N, every Nth request gets status 500, while /healthz stays healthy.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"sync/atomic"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/trace"
)

func main() {
	exporter, err := otlptracehttp.New(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	tracer := trace.NewTracerProvider(trace.WithBatcher(exporter)).Tracer("tracedapp")
	failEvery, _ := strconv.ParseInt(os.Getenv("FAIL_EVERY"), 10, 64)
	var requests atomic.Int64
	http.HandleFunc("/healthz", func(http.ResponseWriter, *http.Request) {})
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		_, span := tracer.Start(r.Context(), "serve "+r.URL.Path)
		defer span.End()
		fmt.Println("served", r.URL.Path)
		if failEvery > 0 && requests.Add(1)%failEvery == 0 {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprint(w, os.Getenv("VERSION"))
	})
	fmt.Println("started")
	log.Fatal(http.ListenAndServe(":80", nil))
}
