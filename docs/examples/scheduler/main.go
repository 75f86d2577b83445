// Scheduler runs a periodic job in exactly one of its copies. The others wait for their turn.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	client, err := clientsdk.New(clientsdk.ConfigFromEnv())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	if err := schedule(ctx, client, "scheduler.db", time.Second); !errors.Is(err, context.Canceled) {
		log.Fatal(err) // after a restart, this copy waits at the end of the queue
	}
}

// schedule waits for the lock, and then runs the job until ctx ends or the lock is lost.
func schedule(ctx context.Context, client *clientsdk.Client, db store, every time.Duration) error {
	return client.Lead(ctx, "scheduler", func(ctx context.Context, epoch uint64) error {
		for ctx.Err() == nil { // it ends before the next leader can start
			// The process may be paused right here, so the store checks the epoch too.
			if err := db.recordRun(epoch); err != nil {
				return err
			}
			log.Printf("ran the job with epoch %d", epoch)
			select {
			case <-time.After(every):
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	}, clientsdk.LockTTL(5*every))
}
