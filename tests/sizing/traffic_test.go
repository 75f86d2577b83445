//go:build linux

package sizing_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// workers is the number of requests in flight. It is enough to share commits.
const workers = 64

// visitTTL outlasts any benchmark, which therefore needs no heartbeats.
const visitTTL = time.Hour

var message = clientsdk.Message{From: "backend", Body: strings.Repeat("x", 100)}

// visitor is a client that registers one lease, and a membership for each of its rooms.
type visitor struct {
	id      string
	owner   string
	service string
	rooms   []string
}

func (v visitor) registration() wire.Registration {
	return wire.Registration{Owner: v.owner, Service: v.service, TTLMS: visitTTL.Milliseconds()}
}

// longID returns an id of 40 bytes, which is about as long as the clients make theirs.
func longID(i int) string { return fmt.Sprintf("client-%033d", i) }

// forEach calls do for each number below count, concurrently.
func forEach(b *testing.B, count int, do func(ctx context.Context, i int) error) {
	b.Helper()
	check(b, driver.RunAll(b.Context(), workers, func(ctx context.Context, worker int) error {
		for i := worker; i < count; i += workers {
			if err := do(ctx, i); err != nil {
				return err
			}
		}
		return nil
	}))
}

// arrive registers a visitor, with an idempotency key as the clients do, and returns its epoch.
func (n *node) arrive(ctx context.Context, v visitor) (uint64, error) {
	grant, err := n.client.Grant(ctx, v.id, v.registration(), clientsdk.GrantOptions{Key: rand.Text()})
	if err != nil {
		return 0, fmt.Errorf("register %s: %w", v.id, err)
	}
	if len(v.rooms) == 0 {
		return grant.Epoch, nil
	}

	memberships := wire.Registrations{Parent: &wire.Parent{ID: v.id, Epoch: grant.Epoch}}
	for _, room := range v.rooms {
		memberships.Leases = append(memberships.Leases, wire.NamedRegistration{
			ID:           v.id + "." + room,
			Registration: wire.Registration{Service: room},
		})
	}

	var joined wire.Registered
	if _, _, err := n.client.Do(ctx, http.MethodPost, "/v1/registrations", nil, memberships, &joined); err != nil {
		return 0, fmt.Errorf("join the rooms of %s: %w", v.id, err)
	}
	if joined.Rejected > 0 {
		return 0, fmt.Errorf("join the rooms of %s: got %+v, want no rejection", v.id, joined.Leases)
	}
	return grant.Epoch, nil
}

// visit lets visitors arrive, calls stay, and lets them acknowledge their mail and leave. stay returns
// the number of messages that it has sent to each visitor.
func (n *node) visit(ctx context.Context, visitors []visitor, stay func() (int, error)) error {
	epochs := make([]uint64, len(visitors))
	for i, v := range visitors {
		epoch, err := n.arrive(ctx, v)
		if err != nil {
			return err
		}
		epochs[i] = epoch
	}

	sent, err := stay()
	if err != nil {
		return err
	}

	for i, v := range visitors {
		if err := n.acknowledge(ctx, v.id, sent); err != nil {
			return err
		}
		if _, err := n.client.Release(ctx, v.id, epochs[i]); err != nil {
			return fmt.Errorf("release %s: %w", v.id, err)
		}
	}
	return nil
}

// passBy is a visit of one visitor that gets no mail.
func (n *node) passBy(ctx context.Context, v visitor) error {
	return n.visit(ctx, []visitor{v}, func() (int, error) { return 0, nil })
}

// acknowledge reads and acknowledges the mail of id, which must be count messages.
func (n *node) acknowledge(ctx context.Context, id string, count int) error {
	if count == 0 {
		return nil
	}

	page, err := admin.New(n.client).Messages(ctx, id, admin.MessagesQuery{Limit: count}, clientsdk.Linearizable)
	if err != nil {
		return fmt.Errorf("read the mail of %s: %w", id, err)
	}
	if len(page.Messages) != count {
		return fmt.Errorf("read the mail of %s: got %d messages, want %d", id, len(page.Messages), count)
	}

	if _, err := admin.New(n.client).Ack(ctx, id, wire.Ack{UpTo: page.Next}); err != nil {
		return fmt.Errorf("acknowledge the mail of %s: %w", id, err)
	}
	return nil
}

// sendMany sends count messages to one recipient, and returns count.
func sendMany[Response any](ctx context.Context, send func(context.Context, string, clientsdk.Message) (Response, error), to string, count int) (int, error) {
	for range count {
		if _, err := send(ctx, to, message); err != nil {
			return 0, fmt.Errorf("send to %s: %w", to, err)
		}
	}
	return count, nil
}
