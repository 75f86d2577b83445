// Traced registers an instance, lists its service and leaves, all in one OpenTelemetry trace.
// It prints the spans, and then the trace id, by which the node's log lines can be found.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/rollcall/rollcall/clientsdk"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	id, err := run(ctx, clientsdk.ConfigFromEnv(), os.Stdout)
	cancel()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("trace_id=%s\n", id)
}

// run makes one trace, and writes its spans to out.
func run(ctx context.Context, config clientsdk.Config, out io.Writer) (_ trace.TraceID, err error) {
	exporter, err := stdouttrace.New(stdouttrace.WithWriter(out)) // a real program sends them to a collector
	if err != nil {
		return trace.TraceID{}, err
	}
	provider := sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter))
	defer func() { err = errors.Join(err, provider.Shutdown(context.WithoutCancel(ctx))) }()

	config.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
		return otelhttp.NewTransport(next,
			otelhttp.WithTracerProvider(provider),
			otelhttp.WithPropagators(propagation.TraceContext{}), // by default, OpenTelemetry sends no traceparent
			otelhttp.WithFilter(isWorthASpan))
	}
	client, err := clientsdk.New(config)
	if err != nil {
		return trace.TraceID{}, err
	}
	defer client.Close()

	ctx, span := provider.Tracer("traced").Start(ctx, "visit")
	defer span.End()
	return span.SpanContext().TraceID(), visit(ctx, client)
}

// isWorthASpan leaves out the client's background requests, which have no span, and heartbeats,
// which have that of Register and would add to its trace for as long as the lease lives.
func isWorthASpan(r *http.Request) bool {
	return trace.SpanContextFromContext(r.Context()).IsValid() && !strings.HasSuffix(r.URL.Path, "/heartbeat")
}

func visit(ctx context.Context, client *clientsdk.Client) error {
	lease, err := client.Register(ctx, clientsdk.Registration{Service: "traced"})
	if err != nil {
		return fmt.Errorf("register: %w", err)
	}
	_, listErr := client.Alive(ctx, clientsdk.Query{Service: "traced"})
	_, leaveErr := lease.Leave(ctx)
	return errors.Join(listErr, leaveErr)
}
