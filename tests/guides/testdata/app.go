// The application around the guides' Go blocks. The test appends the variable blocks.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

func main() {
	client, err := clientsdk.New(clientsdk.ConfigFromEnv())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := blocks[os.Args[1]](ctx, client); err != nil && !errors.Is(err, context.Cause(ctx)) {
		log.Fatal(err)
	}
}

func schedule(ctx context.Context, epoch uint64) error {
	for ctx.Err() == nil {
		fmt.Println("working", epoch)
		time.Sleep(200 * time.Millisecond)
	}
	return ctx.Err()
}

var migrate = schedule

func serve(instances []wire.Lease) error {
	for _, instance := range instances {
		fmt.Println(instance.Address, instance.Port)
	}
	return nil
}

func chat(online bool) error {
	fmt.Println(online)
	return nil
}

func backUp() error {
	if _, err := os.Stat("full"); err == nil {
		return errors.New("disk full")
	}
	return nil
}

func moveValve(body json.RawMessage) error {
	var command string
	if err := json.Unmarshal(body, &command); err != nil {
		return err
	}
	if command == "open" && os.Remove("stuck") == nil {
		return errors.New("stuck")
	}

	moves, err := os.OpenFile("moves", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer moves.Close()
	_, err = fmt.Fprintln(moves, command)
	return err
}

var order = os.Getenv("ORDER")

func charge(ctx context.Context, _ string) error {
	<-ctx.Done()
	return ctx.Err()
}
