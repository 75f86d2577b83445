// Package cluster_test has the few tests of real processes in make test. The others are in
// tests/e2e, and need the build tag e2e.
package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/cli"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

const (
	ttl     = 6 * time.Second
	timeout = time.Minute // for each wait, also on a busy machine
)

// TestMain lets the test binary stand in for rollcall. That saves linking the program, and go test
// sees every change of the server, so it never reports an outdated result from its cache.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case "server", "register", "run":
			os.Exit(cli.Run("", os.Args[1:], os.Stdout, os.Stderr))
		case "idle": // a command for run, which lasts until its input ends
			_, _ = io.Copy(io.Discard, os.Stdin)
			return
		}
	}
	os.Exit(m.Run())
}

func TestThreeNodesKeepLeasesAndMessagesThroughAFailover(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*timeout)
	defer cancel()
	self, err := os.Executable()
	must(t, err)

	// Three nodes with default settings find each other and elect a leader.
	cluster := clustertest.New(t, localcluster.Config{Binary: self, Size: 3}).Start()
	clustertest.Await(t, timeout, cluster.WaitReady)
	client := connect(t, cluster.Endpoints()...)

	// One client sends heartbeats, a later one never does, and messages wait for a third.
	renewing, err := client.Register(ctx, clientsdk.Registration{ID: "renewing", Service: "web", TTL: ttl})
	must(t, err)
	epoch := renewing.Epoch()
	_, err = client.Grant(ctx, "silent", wire.Registration{Service: "web", TTLMS: ttl.Milliseconds()}, clientsdk.GrantOptions{})
	must(t, err)
	sent := []string{"first", "second", "third"}
	for _, body := range sent[:2] {
		_, err := client.Send(ctx, "away", clientsdk.Message{Body: body})
		must(t, err)
	}

	// The leader dies. The other two nodes take the third message, and expire the silent lease.
	killed := leader(t, cluster)
	killed.Kill()
	_, err = client.Send(ctx, "away", clientsdk.Message{Body: sent[2]})
	must(t, err)
	end := awaitEnd(t, client, "silent")
	if end.Cause != "expired" || end.LastRenewalAgeMS < uint64(ttl.Milliseconds()) {
		t.Errorf("the silent lease ended as %s after %d ms, want expired after at least %v", end.Cause, end.LastRenewalAgeMS, ttl)
	}

	// The killed node returns. From here on, all requests go to it.
	must(t, killed.Start())
	clustertest.Await(t, timeout, cluster.WaitReady)
	client = connect(t, "http://"+killed.HTTP)

	// The renewing lease is the older one, so only its heartbeats can have kept it.
	alive, err := client.Alive(ctx, clientsdk.Query{Service: "web"}, clientsdk.Linearizable)
	must(t, err)
	if l := alive.Alive; len(l) != 1 || l[0].ID != "renewing" || l[0].Epoch != epoch || l[0].Seq == 0 {
		t.Errorf("alive are %+v, want only renewing, with epoch %d and a seq above 0", l, epoch)
	}

	if got := receive(ctx, t, client, "away", len(sent)); !slices.Equal(got, sent) {
		t.Errorf("the recipient got %q, want %q", got, sent)
	}
}

func connect(t *testing.T, endpoints ...string) *clientsdk.Client {
	t.Helper()
	client, err := clientsdk.New(clientsdk.Config{Endpoints: endpoints, Retry: clientsdk.Retry{Tries: 100}, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

func leader(t *testing.T, cluster *clustertest.Cluster) *localcluster.Node {
	t.Helper()
	var index int
	clustertest.Await(t, timeout, func(ctx context.Context) (err error) {
		index, err = cluster.Leader(ctx)
		return err
	})
	return cluster.Nodes[index]
}

// awaitEnd waits until a lease has ended, and returns its end record.
func awaitEnd(t *testing.T, client *clientsdk.Client, id string) (end *wire.Certificate) {
	t.Helper()
	clustertest.Await(t, timeout, func(ctx context.Context) error {
		events, err := admin.New(client).History(ctx, id, 10)
		for _, event := range events {
			if end = event.Certificate; end != nil {
				return nil
			}
		}
		return errors.Join(fmt.Errorf("%s has not ended", id), err)
	})
	return end
}

// receive registers id, and returns the bodies of its first n messages.
func receive(ctx context.Context, t *testing.T, client *clientsdk.Client, id string, n int) (bodies []string) {
	t.Helper()
	lease, err := client.Register(ctx, clientsdk.Registration{ID: id, TTL: timeout})
	must(t, err)

	reading, stop := context.WithCancel(ctx)
	defer stop()
	err = client.Inbox(reading, lease, clientsdk.InboxConfig{}, func(_ context.Context, m clientsdk.Received) error {
		var body string
		err := m.Decode(&body)
		if bodies = append(bodies, body); len(bodies) == n {
			stop()
		}
		return err
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("the inbox ended with %v", err)
	}
	return bodies
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
