package transport

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/clientsdk/internal/callback"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// ticketRetry spaces the calls of Config.Ticket while they fail.
var ticketRetry = Retry{Base: 2 * time.Second, Max: 30 * time.Second}

const (
	minTicketAge = time.Second      // a ticket is not replaced sooner, even if a node refuses it
	maxTicketAge = 30 * time.Minute // half of the longest lifetime that a node accepts
)

// ticketKeeper keeps a ticket from Config.Ticket in the client's credentials. It has a goroutine
// of its own, so that a slow backend delays no heartbeat. A nil ticketKeeper does nothing.
type ticketKeeper struct {
	client *Client
	begin  sync.Once
	wake   chan struct{} // of capacity 1: replace the ticket now

	mu      sync.Mutex    // guards the fields below
	fetched chan struct{} // closed when the call for which requests wait has returned
	at      time.Time     // when the last call returned
	err     error         // of the last call
}

// await waits for the first ticket, or for the replacement of one that was refused.
func (t *ticketKeeper) await(ctx context.Context) error {
	if t == nil {
		return nil
	}
	t.begin.Do(func() {
		if !t.client.Spawn(t.run) {
			t.finishCall(ErrClosed)
		}
	})
	t.mu.Lock()
	fetched := t.fetched
	t.mu.Unlock()
	select {
	case <-fetched:
	case <-t.client.Base.Done():
	case <-ctx.Done():
		return noAnswer("Config.Ticket", context.Cause(ctx))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.err != nil && t.client.Credentials.Current().Text == "" {
		return noAnswer("Config.Ticket", t.err)
	}
	return nil
}

// discard asks for another ticket, because a node has refused one. The credentials count as
// replaced at once, so that the refused request is repeated, and waits for the new ticket.
func (t *ticketKeeper) discard() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if notify.Closed(t.fetched) && t.err == nil && time.Since(t.at) >= minTicketAge {
		t.fetched = make(chan struct{})
		t.client.Credentials.token.Store(new(*t.client.Credentials.token.Load()))
		notify.Wake(t.wake)
	}
}

func (t *ticketKeeper) run() {
	c := t.client
	for failures := 0; c.Base.Err() == nil; {
		ticket, err := t.fetch()
		if err == nil {
			c.Credentials.token.Store(&BearerToken{Text: ticket})
		}
		t.finishCall(err)
		if err != nil {
			if failures++; failures == 1 && c.Base.Err() == nil {
				c.Log.Warn("Config.Ticket has failed; retrying", "error", err)
			}
			backoff.Sleep(c.Base, ticketRetry.PauseBefore(failures))
			continue
		}
		failures = 0
		Await(c.Base, t.wake, ticketHalfLife(ticket))
	}
}

func (t *ticketKeeper) fetch() (ticket string, err error) {
	c := t.client
	ctx, cancel := context.WithTimeout(c.Base, c.RequestTimeout)
	defer cancel()
	err = callback.Run(c.Log, "Ticket", func() (err error) {
		ticket, err = c.Ticket(ctx)
		return err
	})
	if ticket = strings.TrimSpace(ticket); err == nil && strings.Count(ticket, ".") != 2 {
		err = errors.New("it returned no JWT")
	}
	return ticket, err
}

// finishCall lets waiting requests continue.
func (t *ticketKeeper) finishCall(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.at, t.err = time.Now(), err
	if !notify.Closed(t.fetched) {
		close(t.fetched)
	}
	select {
	case <-t.wake: // this call has served it
	default:
	}
}

// ticketHalfLife returns half of the time until a JWT expires. It verifies nothing.
func ticketHalfLife(ticket string) time.Duration {
	var claims struct {
		Exp float64 `json:"exp"`
	}
	payload, _ := base64.RawURLEncoding.DecodeString(strings.Split(ticket, ".")[1])
	_ = json.Unmarshal(payload, &claims) // the node reports what is wrong with a ticket
	return min(max(time.Until(time.Unix(int64(claims.Exp), 0))/2, minTicketAge), maxTicketAge)
}
