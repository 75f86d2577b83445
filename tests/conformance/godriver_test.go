//go:build deploy && linux

package conformance_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// runDriver is the driver of the Go SDK, over HTTP or with a WebSocket session.
func runDriver(session bool, role, name string) {
	say("started", "")
	switch err := drive(context.Background(), session, role, name); {
	case err == nil:
		say("done", "")
	case errors.Is(err, clientsdk.ErrLockLost):
		say("lost", err)
	default:
		say("failed", err)
	}
}

func drive(ctx context.Context, session bool, role, name string) error {
	config := clientsdk.ConfigFromEnv()
	config.Session, config.Logger = session, slog.Default()
	config.RequestTimeout, _ = time.ParseDuration(os.Getenv("DRIVER_TIMEOUT_MS") + "ms") // 0 if it is not set
	if role == "command" {
		config.Retry.Tries = 100 // the other clients retry until their timeout
	}
	if role == "fleet" {
		return holdFleet(ctx, config, name)
	}
	client, err := clientsdk.New(config)
	if err != nil {
		return err
	}
	defer client.Close()
	if os.Getenv("DRIVER_LINGER") != "" {
		defer time.Sleep(time.Hour)
	}
	switch role {
	case "lock":
		err = client.Lead(ctx, name, func(ctx context.Context, epoch uint64) error {
			defer context.AfterFunc(ctx, func() { say("told", "") })()
			work(func() (uint64, bool) { return epoch, ctx.Err() == nil })
			return nil
		})
	case "lease":
		var lease *clientsdk.Lease
		if lease, err = client.Register(ctx, clientsdk.Registration{ID: name}); err == nil {
			work(lease.Fence)
			_, err = lease.Leave(ctx)
		}
	case "send":
		_, err = client.Send(ctx, name, clientsdk.Message{Body: map[string]int{"a": 1}, Strict: true})
	case "command":
		err = command(ctx, client, name)
	case "listen":
		err = listen(ctx, client, clientsdk.Registration{ID: name})
	case "device":
		err = listen(ctx, client, clientsdk.Registration{ID: name, Owner: name, TTL: ttlFromEnv()})
	case "port":
		var lease *clientsdk.Lease
		if lease, err = client.Register(ctx, clientsdk.Registration{ID: name, Address: ":8081"}); err == nil {
			_, err = lease.Update(ctx, wire.Patch{Meta: &map[string]string{"zone": "a"}})
		}
	case "try":
		err = try(ctx, client, name)
	case "cron":
		_, err = client.TryAcquire(ctx, name, clientsdk.LockMinHold(4*time.Second))
	case "serve":
		err = serve(ctx, client, name)
	case "request":
		_, _, err = client.Do(ctx, http.MethodGet, wire.PathAlive, nil, nil, nil)
	case "watch":
		for change, err := range client.Watch(ctx, clientsdk.WatchQuery{Service: name}) {
			if err != nil {
				return err
			}
			say(change.Type, change.ID)
		}
	}
	return err
}

func holdFleet(ctx context.Context, config clientsdk.Config, prefix string) error {
	var clients, leases, locks int
	if _, err := fmt.Sscan(os.Getenv("DRIVER_FLEET"), &clients, &leases, &locks); err != nil {
		return err
	}

	for c := range clients {
		client, err := clientsdk.New(config)
		if err != nil {
			return err
		}
		for i := range leases {
			client.Start(ctx, clientsdk.Registration{ID: fmt.Sprint(prefix, c, "-lease", i)})
		}
		for i := range locks {
			go holdUntilLost(ctx, client, fmt.Sprint(prefix, c, "-lock", i))
		}
		time.Sleep(ttl / 3 / time.Duration(clients))
	}

	_, err := io.Copy(io.Discard, os.Stdin)
	return err
}

func holdUntilLost(ctx context.Context, client *clientsdk.Client, name string) {
	err := client.Lead(ctx, name, func(ctx context.Context, _ uint64) error {
		<-ctx.Done()
		say("told", "")
		return nil
	})
	slog.Warn("the lock has ended", "name", name, "error", err)
}

func serve(ctx context.Context, client *clientsdk.Client, name string) error {
	lease, err := client.Register(ctx, clientsdk.Registration{ID: name, Service: name, TTL: time.Minute})
	if err != nil {
		return err
	}
	if err := client.Lead(ctx, name, func(context.Context, uint64) error { return nil }, clientsdk.LockTTL(time.Minute)); err != nil {
		return err
	}
	_, err = lease.Leave(ctx) // unlike in the other clients, Close would let the lease expire
	return err
}

func try(ctx context.Context, client *clientsdk.Client, name string) error {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); say("locked", "") {
		lock, err := client.TryAcquire(ctx, name)
		if err == nil {
			say("acquired", "")
			return lock.Release(ctx)
		}
		if !errors.Is(err, clientsdk.ErrLocked) {
			return err
		}
	}
	return nil
}

func command(ctx context.Context, client *clientsdk.Client, name string) error {
	if _, err := client.Send(ctx, name, clientsdk.Message{Body: "first"}); err != nil {
		return err
	}
	say("ready", "")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan() && lines.Text() != "continue"; {
	}

	say("sending", "")
	if _, err := client.Send(ctx, name, clientsdk.Message{Body: "unlock", TTL: ttlFromEnv()}); err != nil {
		say("expired", err)
	}
	_, err := client.Send(ctx, name, clientsdk.Message{Body: "next"})
	return err
}

// ttlFromEnv returns 0 if DRIVER_TTL_MS is not set.
func ttlFromEnv() time.Duration {
	d, _ := time.ParseDuration(os.Getenv("DRIVER_TTL_MS") + "ms")
	return d
}

func listen(ctx context.Context, client *clientsdk.Client, r clientsdk.Registration) error {
	lease, err := client.Register(ctx, r)
	if err != nil {
		return err
	}
	lines := bufio.NewScanner(os.Stdin)
	return client.Inbox(ctx, lease, clientsdk.InboxConfig{}, func(_ context.Context, m clientsdk.Received) error {
		var body string
		err := m.Decode(&body)
		say("got-"+body, "")
		for body == "slow" && lines.Scan() && lines.Text() != "continue" {
		}

		switch {
		case body == "flaky" && m.Attempts == 0, body == "open" && m.Attempts < failuresOfOpen:
			return errors.New("jammed")
		case body == "nonsense":
			return clientsdk.GiveUp(errors.New("no such command"))
		}
		return err
	})
}

func work(state func() (epoch uint64, held bool)) {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if lines.Text() == "pause" {
			// Of the goroutines whose timers expire during the pause, the runtime runs the last one first.
			go func() { _ = syscall.Kill(os.Getpid(), syscall.SIGSTOP) }()
			time.Sleep(ttl / 2)
		}
		at, event := now(), "unheld"
		epoch, held := state()
		if held {
			event = "held"
		}
		fmt.Println(int64(at), event, epoch)
	}
}

func say(event string, value any) { fmt.Println(int64(now()), event, value) }
