// Command page uses the client in a browser, for api/dashboard/browser/sdk.test.js. Its
// arguments are the URLs of a node and of a server that never finishes a response.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/sdk/private"
)

func main() {
	if err := run(os.Args[1]); err != nil {
		fmt.Println("failed:", err)
	}
	stalled, _ := clientsdk.New(clientsdk.Config{Endpoints: os.Args[2:], RequestTimeout: 300 * time.Millisecond, Retry: clientsdk.Retry{Tries: 1}})
	if _, err := stalled.Alive(context.Background(), clientsdk.Query{}); errors.Is(err, context.DeadlineExceeded) {
		fmt.Println("timed out")
	}
}

func run(endpoint string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 45*time.Second)
	defer cancel()
	client, err := clientsdk.New(clientsdk.Config{Endpoints: []string{endpoint}})
	if err != nil {
		return err
	}
	defer client.Close()

	lease, err := client.Register(ctx, clientsdk.Registration{ID: "tab-1", Exclusive: true, TTL: 3 * time.Second})
	if err != nil {
		return err
	}
	fmt.Println("registered")

	// Only a renewal makes the remaining time grow.
	internals := private.Of(lease)
	for last := internals.Remaining(); ; time.Sleep(50 * time.Millisecond) {
		left := internals.Remaining()
		if left > last {
			break
		}
		if ctx.Err() != nil {
			return internals.LastError()
		}
		last = left
	}
	fmt.Println("renewed")

	for change, err := range client.Watch(ctx, clientsdk.WatchQuery{}) {
		fmt.Println("watched", len(change.Leases), err)
		break
	}

	end, err := lease.Leave(ctx)
	if err != nil {
		return err
	}
	fmt.Println(end.Cause)
	return nil
}
