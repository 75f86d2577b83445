// Shutdown serves HTTP as an instance of the service web, and stops without failing a request.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
)

func main() {
	config := clientsdk.ConfigFromEnv().WithEnvNamespace()
	config.Logger = slog.Default() // says why the registration has to wait
	client, err := clientsdk.New(config)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	hello := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hello from process", os.Getpid()) }
	if err := serve(context.Background(), client, http.HandlerFunc(hello)); err != nil {
		log.Fatal(err)
	}
}

// serve handles requests until a signal arrives, ctx ends, or the lease is lost for good.
func serve(ctx context.Context, client *clientsdk.Client, handler http.Handler) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer listener.Close()
	// The lease gets a context of its own, because it must outlive the last request.
	lease, err := client.Register(context.Background(), clientsdk.Registration{Service: "web", Address: listener.Addr().String()})
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	server, failed := &http.Server{Handler: handler, ReadHeaderTimeout: 5 * time.Second}, make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	select {
	case <-ctx.Done():
	case err = <-failed:
	case <-lease.Done():
		err = lease.Err()
	}
	stop() // a second signal ends the process at once

	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	_, drainErr := lease.Drain(ctx)     // clients stop choosing this instance
	time.Sleep(time.Second)             // until the last of them has noticed
	shutdownErr := server.Shutdown(ctx) // requests in flight finish
	_, leaveErr := lease.Leave(ctx)     // the lease ends as "left", not "expired"
	return errors.Join(err, drainErr, shutdownErr, leaveErr)
}
