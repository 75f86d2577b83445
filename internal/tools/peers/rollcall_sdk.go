package main

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
	"github.com/rollcall/rollcall/internal/sdk/private"
)

// The configurations of the Go SDK that are measured.
var (
	sdkDefaults = clientsdk.Config{}
	sdkSession  = clientsdk.Config{Session: true}
)

// connect gives a client all nodes, as users do. It picks one of them at random.
func (r *rollcall) connect(config clientsdk.Config) (*clientsdk.Client, error) {
	config.Endpoints = r.cluster.Endpoints()
	config.Logger = slog.New(slog.DiscardHandler) // the workloads kill nodes, and count the failures themselves
	return clientsdk.New(config)
}

// sdkRenewer opens clients that renew depth leases at once, and then wait for all responses.
// The leases must be new: a node skips a heartbeat whose seq it has seen.
func sdkRenewer(config clientsdk.Config, depth int) renewerOpener[*rollcall, driver.Client] {
	return func(r *rollcall, _ context.Context, _ int, leases []lease) (driver.Client, error) {
		c, err := r.connect(config)
		if err != nil {
			return nil, err
		}

		sent := 0
		renew := func(ctx context.Context, i int) error {
			l := leases[(sent+i)%len(leases)]
			_, err := private.Of(c).Heartbeat(ctx, l.id, wire.Heartbeat{Epoch: uint64(l.number), Seq: uint64(1 + (sent+i)/len(leases))})
			return err
		}
		return client{func(ctx context.Context) error {
			defer func() { sent += depth }()
			if depth == 1 {
				return renew(ctx, 0)
			}
			return driver.RunAll(ctx, depth, renew)
		}, func() { c.Close() }}, nil
	}
}

// openGateway opens a Gateway that renews all of its leases at once, and then waits for the results.
func openGateway(r *rollcall, _ context.Context, _ int, leases []lease) (driver.Client, error) {
	c, err := r.connect(sdkDefaults)
	if err != nil {
		return nil, err
	}
	results := make(chan []clientsdk.BeatResult, len(leases))
	g, err := clientsdk.NewGateway(c, clientsdk.GatewayConfig{OnResults: func(batch []clientsdk.BeatResult) { results <- batch }})
	for i := 0; i < len(leases) && err == nil; i++ {
		err = g.Track(leases[i].id, uint64(leases[i].number), 0)
	}

	return client{func(context.Context) (err error) {
		for _, l := range leases {
			err = errors.Join(err, g.Beat(l.id))
		}
		for left := len(leases); left > 0 && err == nil; { // a heartbeat that fails has a result too
			for _, result := range <-results {
				if left--; !result.Acknowledged() {
					err = fmt.Errorf("%w: %+v", errAnswer, result)
				}
			}
		}
		return err
	}, func() { c.Close() }}, err
}

func sdkSender(config clientsdk.Config) func(*rollcall, context.Context, int) (sender, error) {
	return func(r *rollcall, _ context.Context, _ int) (sender, error) {
		c, err := r.connect(config)
		if err != nil {
			return sender{}, err
		}
		return sender{func(ctx context.Context, mailbox, id string) error {
			_, err := c.Send(ctx, mailbox, clientsdk.Message{ID: id, Body: json.RawMessage(messageBody)})
			return err
		}, func() { c.Close() }}, nil
	}
}

func (r *rollcall) countMessages(ctx context.Context, mailbox string) (int, error) {
	c, err := r.connect(sdkDefaults)
	if err != nil {
		return 0, err
	}
	defer c.Close()

	counts, err := admin.New(c).Mailbox(ctx, mailbox, clientsdk.Linearizable)
	if err != nil {
		return 0, err
	}
	return counts.Pending, nil
}

// throughSDK is a cluster whose writers use the Go SDK.
type throughSDK struct{ *rollcall }

func (r throughSDK) openWriter(context.Context, int) (writer, error) {
	c, err := r.connect(sdkDefaults)
	return sdkWriter{c}, err
}

type sdkWriter struct{ client *clientsdk.Client }

func (w sdkWriter) Close() { w.client.Close() }

func (w sdkWriter) grant(ctx context.Context, id string, ttl time.Duration) (lease, error) {
	class, _, _ := strings.Cut(id, "-")
	granted, err := w.client.Grant(ctx, id, wire.Registration{
		Service: class, Address: recordAddress, Port: recordPort, TTLMS: ttl.Milliseconds(),
		Tags: []string{"v2", "eu"}, Meta: map[string]string{"zone": "a"}, // recordTags and recordMeta
	}, clientsdk.GrantOptions{})
	if err != nil {
		return lease{}, err
	}
	return lease{id, int64(granted.Epoch)}, nil
}

func (w sdkWriter) end(ctx context.Context, l lease) error {
	_, err := w.client.Release(ctx, l.id, uint64(l.number))
	return err
}

// idleCycle covers three heartbeats of the JavaScript client, and two ticks of a node's keepalive.
func (r *rollcall) idleCycle() time.Duration { return 30 * time.Second }

// invite registers a new key, signs the tickets, and waits until every node accepts them.
func (r *rollcall) invite(ctx context.Context, rooms int, order arrivalOrder) (plan, error) {
	const ns = "chat"
	c, err := r.connect(clientsdk.Config{Namespace: ns})
	if err != nil {
		return plan{}, err
	}
	defer c.Close()

	public, private, _ := ed25519.GenerateKey(nil) // these two calls cannot fail
	der, _ := x509.MarshalPKIXPublicKey(public)
	key := wire.NewTicketKey{Name: "peers", PublicKey: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))}
	if _, err := c.AddTicketKey(ctx, key); err != nil {
		return plan{}, fmt.Errorf("register a key for tickets: %w", err)
	}

	people := newPeople(rooms, order, r.hosts)
	for _, p := range people {
		claims := fmt.Sprintf(`"aud":%q,"sub":%q,"join":[%q],"public_profile":{"name":%[2]q}`, wire.TicketAudience+ns, p.name, p.Room)
		p.Token = signJWT("EdDSA", claims, func(text []byte) []byte { return ed25519.Sign(private, text) })
	}

	return plan{Product: "rollcall", Module: r.jsClient, People: people}, waitReady(ctx, r, func(ctx context.Context) error {
		return driver.RunAll(ctx, len(r.hosts), func(ctx context.Context, node int) error {
			c, err := clientsdk.New(clientsdk.Config{Endpoints: []string{r.hosts[node]}, Token: people[0].Token})
			if err != nil {
				return err
			}
			defer c.Close()
			_, err = admin.New(c).Access(ctx)
			return err
		})
	})
}
