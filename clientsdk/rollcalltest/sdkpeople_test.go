package rollcalltest_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestOwnersAndRoomsTakeAnyName(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, session := range []bool{false, true} {
		c := rollcalltest.New(t).Client(clientsdk.Config{Session: session})
		for _, name := range []string{"org/42", "josé", "Doe, Jo", "50%", "%2F", "a+b c", `a\,b\`, "a/../messages?x#y"} {
			device := keep(t, c, clientsdk.Registration{Owner: name})
			must(device.AddChild(ctx, clientsdk.ChildRegistration{Service: name}))(t)
			q, hello := clientsdk.Query{Owner: name, Service: name}, clientsdk.Message{Body: "hello"}
			viewed, _ := must(c.View(ctx, q))(t).List()
			for call, ok := range map[string]bool{
				"View":          len(viewed) == 1,
				"Alive":         must(c.Alive(ctx, q))(t).Count == 1,
				"Owner":         must(c.Owner(ctx, name))(t).Online,
				"SendToOwner":   must(c.SendToOwner(ctx, name, hello))(t).Recipients == 1,
				"SendToService": must(c.SendToService(ctx, name, hello))(t).Recipients == 1,
				"Follow":        pull(t, func(ctx context.Context) iter.Seq2[wire.Presence, error] { return c.Follow(ctx, name, "~") })().Online,
				"WatchCount":    pull(t, func(ctx context.Context) iter.Seq2[wire.CountEvent, error] { return c.WatchCount(ctx, name) })().Owners == 1,
			} {
				if !ok {
					t.Errorf("%s misses %q; session: %t", call, name, session)
				}
			}
		}
	}
}

func TestFollowStatusDeliversEachChange(t *testing.T) {
	c, ctx := rollcalltest.New(t).Client(clientsdk.Config{Session: true}), t.Context()
	status := pull(t, func(ctx context.Context) iter.Seq2[wire.Presence, error] { return c.FollowStatus(ctx, ann) })
	plain := pull(t, func(ctx context.Context) iter.Seq2[wire.Presence, error] { return c.Follow(ctx, ann) })
	status()
	plain()
	device := keep(t, c, clientsdk.Registration{Owner: ann, OwnerStatus: wire.StatusInvisible})
	for _, patch := range []wire.Patch{clientsdk.ChooseStatus(wire.StatusBusy), clientsdk.ChooseStatus(wire.StatusOnline), {Idle: new(true)}} {
		must(device.Update(ctx, patch))(t)
	}
	must(device.Leave(ctx))(t)
	for _, want := range []string{wire.StatusBusy, "", wire.StatusAway} {
		if p := status(); !p.Online || p.Status != want {
			t.Fatalf("followed %+v, want the status %q", p, want)
		}
	}
	if came, went := plain(), plain(); came != (wire.Presence{Owner: ann, Online: true}) || went.Online {
		t.Errorf("Follow delivered %+v and %+v", came, went)
	}
}

// choiceCounter counts the requests that choose a status.
type choiceCounter struct{ atomic.Int32 }

func (c *choiceCounter) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.GetBody != nil {
		body, _ := r.GetBody()
		text, _ := io.ReadAll(body)
		c.Add(int32(bytes.Count(text, []byte(`"choice"`))))
	}
	return http.DefaultTransport.RoundTrip(r)
}

func TestNewEpochRepeatsIdleButNoChoice(t *testing.T) {
	var choices choiceCounter
	s, ctx := rollcalltest.New(t), t.Context()
	c := s.Client(clientsdk.Config{Transport: &choices})
	device := keep(t, c, clientsdk.Registration{Owner: ann, OwnerStatus: wire.StatusBusy})
	child := must(device.AddChild(ctx, clientsdk.ChildRegistration{Owner: "bob", OwnerStatus: wire.StatusBusy, Idle: true}))(t)
	must(device.Update(ctx, wire.Patch{Idle: new(true)}))(t)
	choices.Store(0)
	old := child.Epoch()
	s.Expire(device.ID())
	_, _ = device.Update(ctx, wire.Patch{Idle: new(true)}) // its failure saves the wait for a heartbeat
	testenv.Eventually(t, 30*time.Second, "the child is back", func() bool { return child.Epoch() > old })
	for _, id := range []string{device.ID(), child.ID()} {
		if l := must(c.Lease(ctx, id))(t); !l.Idle || l.Status != wire.StatusBusy || choices.Load() != 0 {
			t.Errorf("%+v, after %d repeated choices", l, choices.Load())
		}
	}
}

func TestBanRefusesATicketUntilItIsLifted(t *testing.T) {
	s, ctx := rollcalltest.New(t), t.Context()
	backend := s.Client()
	_, key := addTicketKey(t, backend)
	now := time.Now()
	person := s.Client(clientsdk.Config{Ticket: func(context.Context) (string, error) {
		return jwt.NewWithClaims(jwt.SigningMethodEdDSA, jwt.MapClaims{
			"aud": wire.TicketAudience + wire.DefaultNS, "sub": ann, "iat": now.Unix(), "exp": now.Add(10 * time.Minute).Unix(),
		}).SignedString(*key)
	}})
	ban := wire.Ban{Owner: ann, Reason: "spam", Until: wire.Time(now.Add(time.Hour).UnixMilli()), IssuedBefore: wire.Time((now.Unix() - 60) * 1000)}
	must(backend.Ban(ctx, ban))(t)
	must(backend.Ban(ctx, wire.Ban{Owner: "bob"}))(t)
	var listed []wire.Ban
	for b, err := range backend.Bans(ctx, ann) {
		listed = append(listed, must(b, err)(t))
	}
	if len(listed) != 1 || listed[0] != ban {
		t.Errorf("listed %+v, want %+v", listed, ban)
	}
	_, err := person.Register(ctx, clientsdk.Registration{})
	if p, ok := errors.AsType[*wire.Problem](err); !ok || p.Ban == nil || p.Ban.Reason != "spam" {
		t.Errorf("got %v, want the ban", err)
	}
	must(backend.Unban(ctx, ann, ""))(t)
	keep(t, person, clientsdk.Registration{})
	if _, err := backend.Unban(ctx, ann, "lobby"); !errors.Is(err, wire.CodeNotFound) {
		t.Errorf("without a ban: %v", err)
	}
}
