// Package demo runs rollcall dev --demo: three nodes and example clients in one process,
// behind a front that forwards to a running node and has controls to break things.
//
// The nodes and the SDK are the real ones, and talk over loopback sockets. The controls
// need no token, so the caller must listen on loopback only.
package demo

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const (
	startWithin = time.Minute
	retryPause  = 250 * time.Millisecond // after a failed request of a client
	jobEvery    = time.Second
	jobTTL      = 10 * time.Minute // limits the mail of a worker or a device that stays away
	sampleTTL   = 7 * 24 * time.Hour
)

// Config is the configuration of a demo. All fields are required.
type Config struct {
	Listener net.Listener // of the front; Run closes it
	Insecure bool         // the demo also serves requests that came through a proxy
	DataDir  string       // an empty directory; each node makes its own in it
	Version  string
	Logger   *slog.Logger
	OnReady  func()            // called once, when three nodes vote and all clients have registered
	OnAlert  func(text string) // called for each alert, after OnReady
}

// Run runs a demo until ctx ends, and returns when all its parts have stopped.
func Run(ctx context.Context, cfg Config) error {
	defer cfg.Listener.Close()
	nodes := newCluster(cfg)
	defer nodes.close()
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return fmt.Errorf("make a ticket key: %w", err)
	}
	key := ticketKey(private)
	clients := newFleet(nodes, slices.Concat(instances(), machines(cfg.Version), jobs(), contenders(), people(key), devices()))
	defer clients.close()
	operator, err := newProcess(nodes, 0, nil)
	if err != nil {
		return err
	}
	defer operator.kill()
	if err := populate(ctx, nodes, clients, operator.sdk, key); err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return fmt.Errorf("start the demo: %w", err)
	}

	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tasks.Go(func() { sendCommands(ctx, operator.sdk, cfg.Logger) })
	tasks.Go(func() { sendJobs(ctx, operator.sdk, cfg.Logger) })
	cfg.OnReady()
	return serveFront(ctx, cfg, nodes, clients)
}

// populate starts the nodes and the clients, fills the mailboxes, and declares what is expected.
func populate(ctx context.Context, nodes *cluster, clients fleet, sdk *clientsdk.Client, key ticketKey) error {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	if err := nodes.start(ctx); err != nil {
		return err
	}
	if err := retry(ctx, func() error { return checkVoters(ctx, sdk) }); err != nil {
		return err
	}
	// Before the workers run, which would handle the message that is to become a dead letter.
	if err := retry(ctx, func() error { return sendSampleMail(ctx, sdk) }); err != nil {
		return fmt.Errorf("send the sample mail: %w", err)
	}
	if err := retry(ctx, func() error { return key.register(ctx, sdk) }); err != nil {
		return fmt.Errorf("add the ticket key: %w", err)
	}

	if err := clients.start(ctx); err != nil {
		return err
	}
	if err := retry(ctx, func() error { return switchOff(ctx, sdk, clients.find(offlineID)) }); err != nil {
		return fmt.Errorf("switch %s off: %w", offlineID, err)
	}
	return retry(ctx, func() error { return declareSamples(ctx, sdk) })
}

// declareSamples expects a machine, its database and a device, and silences a worker.
func declareSamples(ctx context.Context, sdk *clientsdk.Client) error {
	expected := wire.Declaration{Expectations: []wire.Expectation{
		{Subject: wire.Subject{Kind: wire.SubjectMachine, Name: machineName}},
		{Subject: wire.Subject{Kind: wire.SubjectService, Name: "postgres"}, Min: 1},
		{Subject: wire.Subject{Kind: wire.SubjectInstance, Name: declaredID}},
	}}
	if _, _, err := sdk.Do(ctx, http.MethodPost, wire.PathExpectations, nil, expected, nil); err != nil {
		return fmt.Errorf("declare the expectations: %w", err)
	}
	silence := wire.NewSilence{Match: wire.MatchID, Name: silencedID, ForMS: sampleTTL.Milliseconds(), Author: "demo", Reason: "break it, and no alert is sent"}
	if _, _, err := sdk.Do(ctx, http.MethodPost, wire.PathSilences, nil, silence, nil); err != nil {
		return fmt.Errorf("silence %s: %w", silencedID, err)
	}
	return nil
}

// retry calls try until it succeeds. If ctx ends first, it returns the last error.
func retry(ctx context.Context, try func() error) error {
	return retryEvery(ctx, 50*time.Millisecond, try)
}

func retryEvery(ctx context.Context, pause time.Duration, try func() error) error {
	for {
		if err := try(); err == nil || !backoff.Sleep(ctx, pause) {
			return err
		}
	}
}

// checkVoters returns an error until all nodes vote. Before that, the cluster would not
// survive the kill of its leader.
func checkVoters(ctx context.Context, sdk *clientsdk.Client) error {
	status, err := admin.New(sdk).Cluster(ctx)
	if err != nil {
		return err
	}
	voters := 0
	for _, n := range status.Nodes {
		if n.Role == "leader" || n.Role == "voter" {
			voters++
		}
	}
	if voters < nodeCount {
		return fmt.Errorf("only %d of %d nodes vote", voters, nodeCount)
	}
	return nil
}

// sampleID returns the fixed id of a sample message.
func sampleID(n int) string { return fmt.Sprintf("6f1c2a9e-52b7-4d03-9a41-%012d", n) }

// sendSampleMail leaves messages for sensors, which read none, and one dead letter, whose
// warning is the first alert of the demo. The ids of the messages are fixed, so a second call adds nothing.
func sendSampleMail(ctx context.Context, sdk *clientsdk.Client) error {
	for i, m := range []struct {
		to, from string
		body     map[string]any
	}{
		{"worker-3", "billing", map[string]any{"job": "send-invoice", "invoice": 1207}},
		{"sensor-2", "fleet", map[string]any{"set": "interval", "seconds": 30}},
		{"sensor-2", "fleet", map[string]any{"calibrate": true}},
		{"sensor-2", "fleet", map[string]any{"firmware": "2.4.1"}},
		{"sensor-5", "fleet", map[string]any{"firmware": "2.4.1"}},
	} {
		message := clientsdk.Message{ID: sampleID(i), From: m.from, Body: m.body, TTL: sampleTTL}
		if _, err := sdk.Send(ctx, m.to, message); err != nil {
			return err
		}
	}

	nack := wire.Nack{IDs: []string{sampleID(0)}, Reason: "the customer had no address", GiveUp: true}
	_, err := admin.New(sdk).Nack(ctx, "worker-3", nack)
	return err
}

// sendJobs sends jobs to the workers in turn, so that mail piles up for one that is away.
func sendJobs(ctx context.Context, sdk *clientsdk.Client, log *slog.Logger) {
	for n := 0; backoff.Sleep(ctx, jobEvery); n++ {
		to := fmt.Sprintf("worker-%d", n%workerCount+1)
		job := clientsdk.Message{From: "scheduler", Body: map[string]any{"job": "resize-image", "image": n + 1}, TTL: jobTTL}
		if _, err := sdk.Send(ctx, to, job); err != nil && !errors.Is(err, context.Canceled) {
			log.Debug("a job was not sent", "to", to, "error", err)
		}
	}
}
