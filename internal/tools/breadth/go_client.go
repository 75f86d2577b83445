//go:build linux

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// goClientArg, as the first argument, makes this program the Go client of a row.
const goClientArg = "go-client"

const (
	renewalTTL  = 6 * time.Second // each lease is renewed about once in options.renewFor
	viewChanges = 20
)

// goClient makes the calls of the rows. The programs in clients/ make the same ones.
type goClient struct {
	*clientsdk.Client
	name     string // no other run uses it
	n        int    // a fiftieth of the cluster's size
	renewFor time.Duration

	leases []*clientsdk.Lease
}

// goCall is the work of a row, and its unmeasured preparation.
type goCall struct {
	prepare, work func(*goClient, context.Context) error
}

var goCalls = map[string]goCall{
	"start":    {work: (*goClient).lookUpTiny},
	"lookup":   {work: (*goClient).lookUpHuge},
	"watch":    {work: (*goClient).watch},
	"view":     {work: (*goClient).view},
	"presence": {work: (*goClient).follow},
	"register": {work: (*goClient).register},
	"renew":    {prepare: (*goClient).registerBriefly, work: (*goClient).renew},
	"lock":     {work: (*goClient).lock},
	"send":     {work: (*goClient).send},
	"read":     {prepare: (*goClient).send, work: (*goClient).read},
	"ping":     {work: (*goClient).ping},
}

// runGoClient is the other side of cluster.runClient.
func runGoClient(ctx context.Context, args []string) error {
	client, err := clientsdk.New(clientsdk.ConfigFromEnv())
	if err != nil {
		return err
	}
	defer client.Close()

	call := goCalls[args[0]]
	n, _ := strconv.Atoi(args[2])
	ms, _ := strconv.Atoi(args[3])
	c := &goClient{Client: client, name: args[1], n: n, renewFor: time.Duration(ms) * time.Millisecond}

	if err := c.lookUpTiny(ctx); err != nil {
		return err
	}
	if call.prepare != nil {
		if err := call.prepare(c, ctx); err != nil {
			return err
		}
	}

	fmt.Println("prepared")
	bufio.NewScanner(os.Stdin).Scan()
	if err := call.work(c, ctx); err != nil {
		return err
	}

	fmt.Println("done")
	_, _ = io.Copy(io.Discard, os.Stdin)
	return inParallel(ctx, len(c.leases), func(i int) error {
		_, err := c.leases[i].Leave(ctx)
		return err
	})
}

func (c *goClient) lookUpTiny(ctx context.Context) error {
	_, err := c.Alive(ctx, clientsdk.Query{Service: "tiny-0"})
	return err
}

// lookUpHuge lists all instances of the huge service.
func (c *goClient) lookUpHuge(ctx context.Context) error {
	for _, err := range c.AliveAll(ctx, clientsdk.Query{Service: hugeService}) {
		if err != nil {
			return err
		}
	}
	return nil
}

// watch reads the snapshot of the huge service.
func (c *goClient) watch(ctx context.Context) error {
	for change, err := range c.Watch(ctx, clientsdk.WatchQuery{Service: hugeService}) {
		if err != nil || !change.More {
			return err
		}
	}
	return errors.New("the watch has ended without a snapshot")
}

// view loads the huge service, and then adds instances and waits for each in the view.
func (c *goClient) view(ctx context.Context) error {
	view, err := c.View(ctx, clientsdk.Query{Service: hugeService})
	if err != nil {
		return err
	}
	defer view.Close()

	for range min(c.n, viewChanges) {
		lease, err := c.Register(ctx, clientsdk.Registration{Service: hugeService, Address: "10.3.0.1:80"})
		if err != nil {
			return err
		}
		c.leases = append(c.leases, lease)

		if err := awaitInView(ctx, view, lease.ID()); err != nil {
			return err
		}
	}
	return nil
}

func awaitInView(ctx context.Context, view *clientsdk.View, id string) error {
	for {
		leases, changed := view.List()
		if slices.ContainsFunc(leases, func(l wire.Lease) bool { return l.ID == id }) {
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// follow learns whether each of n people is online.
func (c *goClient) follow(ctx context.Context) error {
	var people []string
	for i := range c.n {
		people = append(people, personName(i))
	}

	known := 0
	for _, err := range c.Follow(ctx, people...) {
		known++
		if err != nil || known == c.n {
			return err
		}
	}
	return errors.New("the presence of some people is missing")
}

// repeat calls do n times, one after another, up to the first error.
func (c *goClient) repeat(do func(i int) error) error {
	for i := range c.n {
		if err := do(i); err != nil {
			return err
		}
	}
	return nil
}

func (c *goClient) register(ctx context.Context) error { return c.registerFor(ctx, time.Hour) }

func (c *goClient) registerBriefly(ctx context.Context) error { return c.registerFor(ctx, renewalTTL) }

func (c *goClient) registerFor(ctx context.Context, ttl time.Duration) error {
	return c.repeat(func(int) error {
		lease, err := c.Register(ctx, clientsdk.Registration{Service: c.name, Address: "10.3.0.1:80", TTL: ttl})
		c.leases = append(c.leases, lease)
		return err
	})
}

// renew waits while the client renews its leases.
func (c *goClient) renew(context.Context) error {
	time.Sleep(c.renewFor)
	return nil
}

func (c *goClient) lock(ctx context.Context) error {
	return c.repeat(func(int) error {
		return c.Lead(ctx, c.name, func(context.Context, uint64) error { return nil })
	})
}

func (c *goClient) send(ctx context.Context) error {
	return c.repeat(func(i int) error {
		_, err := c.Send(ctx, c.name, newMessage(i))
		return err
	})
}

// read takes and acknowledges the messages of send.
func (c *goClient) read(ctx context.Context) error {
	lease, err := c.Register(ctx, clientsdk.Registration{ID: c.name})
	if err != nil {
		return err
	}
	c.leases = append(c.leases, lease)

	ctx, finish := context.WithCancel(ctx)
	defer finish()

	handled := 0
	err = c.Inbox(ctx, lease, clientsdk.InboxConfig{}, func(context.Context, clientsdk.Received) error {
		handled++
		if handled == c.n {
			finish()
		}
		return nil
	})
	if handled < c.n {
		return fmt.Errorf("got %d messages, want %d: %w", handled, c.n, err)
	}
	return nil
}

func (c *goClient) ping(ctx context.Context) error {
	return c.repeat(func(i int) error {
		_, err := c.Ping(ctx, fmt.Sprint("job-", i), clientsdk.PingOptions{})
		return err
	})
}
