// Backend serves HTTP in all of its copies, and runs a periodic job in exactly one of them.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
)

func main() {
	client, err := clientsdk.New(clientsdk.ConfigFromEnv())
	if err != nil {
		log.Fatal(err)
	}

	// Serve handles these signals by itself. With this context, the job stops at once too,
	// so that another copy takes it over while this one finishes its requests.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	hello := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "hello from process", os.Getpid()) }
	err = run(ctx, client, http.HandlerFunc(hello), sendReminders)

	stop()
	client.Close()
	if err != nil {
		log.Fatal(err)
	}
}

// job works until ctx ends. Its store should refuse older epochs, as the example scheduler shows.
type job = func(ctx context.Context, epoch uint64) error

// run serves and stands for election until ctx ends. If one of the two fails, it stops the other.
func run(ctx context.Context, client *clientsdk.Client, handler http.Handler, work job) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()

	led := make(chan error, 1)
	go func() {
		defer stop()
		led <- lead(ctx, client, work)
	}()

	server := &http.Server{Addr: ":0", Handler: handler, ReadHeaderTimeout: 5 * time.Second}
	err := client.Serve(ctx, clientsdk.Registration{Service: "web"}, server)
	stop()
	return errors.Join(err, <-led)
}

// lead runs work whenever this copy has the lock. After a loss, it stands for election again.
func lead(ctx context.Context, client *clientsdk.Client, work job) error {
	for {
		err := client.Lead(ctx, "reminders", work)

		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, clientsdk.ErrLockLost), errors.Is(err, clientsdk.ErrEvicted):
			log.Printf("standing for election again: %v", err)
		default:
			return err
		}
	}
}

func sendReminders(ctx context.Context, epoch uint64) error {
	for ctx.Err() == nil { // it ends before the next leader can start
		log.Printf("sent the reminders with epoch %d", epoch)

		select {
		case <-time.After(2 * time.Second):
		case <-ctx.Done():
		}
	}
	return nil
}
