package clientsdk

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

// calls has all methods of a client that return an error.
var calls = map[string]func(context.Context, *Client) error{
	"Ack":      func(ctx context.Context, c *Client) error { return errorOf((caller{c}).Ack(ctx, "a", wire.Ack{})) },
	"Alive":    func(ctx context.Context, c *Client) error { return errorOf(c.Alive(ctx, Query{})) },
	"AliveAll": func(ctx context.Context, c *Client) error { return lastOf(c.AliveAll(ctx, Query{})) },
	"Bulk": func(ctx context.Context, c *Client) error {
		_, _, err := (caller{c}).Bulk(ctx, http.MethodGet, "/v1/alive", nil, nil)
		return err
	},
	"Do": func(ctx context.Context, c *Client) error {
		_, _, err := c.Do(ctx, http.MethodGet, "/v1/alive", nil, nil, nil)
		return err
	},
	"Grant": func(ctx context.Context, c *Client) error {
		return errorOf(c.Grant(ctx, "a", wire.Registration{}, GrantOptions{}))
	},
	"Heartbeat": func(ctx context.Context, c *Client) error { return errorOf(c.heartbeat(ctx, "a", wire.Heartbeat{})) },
	"Inbox": func(ctx context.Context, c *Client) error {
		return c.Inbox(ctx, c.Start(ctx, Registration{}), InboxConfig{}, nil)
	},
	"Lease":      func(ctx context.Context, c *Client) error { return errorOf(c.Lease(ctx, "a")) },
	"Nack":       func(ctx context.Context, c *Client) error { return errorOf((caller{c}).Nack(ctx, "a", wire.Nack{})) },
	"NewGateway": func(_ context.Context, c *Client) error { return errorOf(NewGateway(c, GatewayConfig{})) },
	"Patch":      func(ctx context.Context, c *Client) error { return errorOf(c.patch(ctx, "a", wire.Patch{})) },
	"Register":   func(ctx context.Context, c *Client) error { return errorOf(c.Register(ctx, Registration{})) },
	"Release":    func(ctx context.Context, c *Client) error { return errorOf(c.Release(ctx, "a", 7)) },
	"Send":       func(ctx context.Context, c *Client) error { return errorOf(c.Send(ctx, "a", Message{})) },
	"Start": func(ctx context.Context, c *Client) error {
		l := c.Start(ctx, Registration{OnState: func(Status) {}})
		<-l.Done()
		if _, err := l.Leave(ctx); err != nil || l.Valid() {
			return errors.New("there is something to give back")
		}
		return l.Err()
	},
	"Watch": func(ctx context.Context, c *Client) error { return lastOf(c.Watch(ctx, WatchQuery{})) },
}

func errorOf[T any](_ T, err error) error { return err }

func lastOf[T any](all func(func(T, error) bool)) (err error) {
	all(func(_ T, e error) bool { err = e; return true })
	return err
}

func TestAClientThatNewDidNotMakeSaysSo(t *testing.T) {
	for name, c := range map[string]*Client{"zero": new(Client), "nil": nil} {
		for method, call := range calls {
			if err := call(t.Context(), c); !errors.Is(err, errNotMade) {
				t.Errorf("%s of a %s client: %v", method, name, err)
			}
		}
		if err := c.Close(); !errors.Is(err, errNotMade) {
			t.Errorf("Close of a %s client: %v", name, err)
		}
	}
}

func TestAGatewayThatNewGatewayDidNotMakeSaysSo(t *testing.T) {
	g := new(Gateway)
	_, granted := g.Grant(t.Context(), "a", wire.Registration{})
	for _, err := range []error{granted, g.Track("a", 7, 0), g.Beat("a"), g.Close()} {
		if !errors.Is(err, errGatewayNotMade) {
			t.Errorf("got %v", err)
		}
	}
}

func TestAClosedClientSaysSo(t *testing.T) {
	for _, session := range []bool{false, true} {
		closed := func(t *testing.T, b *bench) {
			l := b.register(t, nil)
			if err := errors.Join(b.client.Close(), b.client.Close()); err != nil {
				t.Error(err)
			}
			b.forgetHits()
			for method, call := range calls {
				if err := call(t.Context(), b.client); !errors.Is(err, ErrClosed) {
					t.Errorf("%s: %v", method, err)
				}
			}
			if len(b.record(http.MethodGet))+len(b.record(http.MethodPost))+len(b.record(http.MethodPut)) != 0 {
				t.Error("requests left")
			}
			if _, err := l.Update(t.Context(), wire.Patch{}); !errors.Is(err, ErrClosed) {
				t.Errorf("Update: %v", err)
			}
			if cert, err := l.Leave(t.Context()); err != nil || cert == nil || b.lease("web-1").live {
				t.Errorf("a lease can be given back after Close: %v, %v", cert, err)
			}
		}
		if session {
			inSession(t, func(t *testing.T, b *bench, _ *sessions) { closed(t, b) })
		} else {
			bubble(t, closed)
		}
	}
}
