package rollcalltest_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// ann has every character that a URL must escape.
const ann = "auth0|o'neil+chat=#1@example.org"

// pull returns a function that returns the next value of a watch.
func pull[T any](t *testing.T, watch func(context.Context) iter.Seq2[T, error]) func() T {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	next, stop := iter.Pull2(watch(ctx))
	t.Cleanup(func() { cancel(); stop() })
	return func() T {
		t.Helper()
		v, err, _ := next()
		return must(v, err)(t)
	}
}

// crowd returns wire.MaxNames names, the first of which is given.
func crowd(first string) []string {
	names := []string{first}
	for len(names) < wire.MaxNames {
		names = append(names, fmt.Sprintf("%0120d", len(names)))
	}
	return names
}

func TestReadsOfOwners(t *testing.T) {
	c, ctx := rollcalltest.New(t).Client(clientsdk.Config{Namespace: "chat"}), t.Context()
	phone := keep(t, c, clientsdk.Registration{ID: ann + ".phone", Owner: ann})
	keep(t, c, clientsdk.Registration{Owner: "bob"})
	must(phone.AddChild(ctx, clientsdk.ChildRegistration{Service: "lobby"}))(t)

	if o := must(c.Owner(ctx, ann))(t); !o.Online || len(o.Devices) != 1 || o.Devices[0].ID != phone.ID() {
		t.Errorf("owner %+v", o)
	}
	for want, q := range map[int]clientsdk.Query{2: {Owner: ann}, 1: {Parent: phone.ID()}} {
		view := must(c.View(ctx, q))(t)
		if list, _ := view.List(); len(list) != want || must(c.Alive(ctx, q))(t).Count != want {
			t.Errorf("%+v: the view or the list does not have %d leases", q, want)
		}
	}

	must(phone.Leave(ctx))(t)
	found := must(c.Lookup(ctx, wire.Lookup{Owners: []string{ann, "bob"}, IDs: []string{phone.ID()}}, clientsdk.Linearizable))(t)
	if found.Owners[0].Online || found.Owners[0].LastSeen == 0 || !found.Owners[1].Online || len(found.Leases) != 0 {
		t.Errorf("found %+v", found)
	}
}

func TestWatchesOfPresenceResume(t *testing.T) {
	for _, n := range []int{1, wire.MaxNames} {
		t.Run(fmt.Sprint(n, " names"), func(t *testing.T) {
			s, names := rollcalltest.New(t), crowd(ann)[:n]
			config := clientsdk.Config{Namespace: "chat"}
			c, viewer := s.Client(config), s.Client(config)
			presence := pull(t, func(ctx context.Context) iter.Seq2[wire.Presence, error] { return viewer.Follow(ctx, names...) })
			count := pull(t, func(ctx context.Context) iter.Seq2[wire.CountEvent, error] { return viewer.WatchCount(ctx, "") })
			change := pull(t, func(ctx context.Context) iter.Seq2[clientsdk.Change, error] {
				return viewer.Watch(ctx, clientsdk.WatchQuery{IDs: names})
			})
			for range names {
				if p := presence(); p.Online {
					t.Fatalf("%+v at first", p)
				}
			}
			if n, first := count(), change(); n.Leases != 0 || first.Type != wire.EventSnapshot {
				t.Fatalf("%+v and %+v at first", n, first)
			}

			s.Disconnect(viewer)
			keep(t, c, clientsdk.Registration{Owner: "bob"})
			keep(t, c, clientsdk.Registration{Owner: "bob"})
			must(keep(t, c, clientsdk.Registration{ID: ann, Owner: ann}).Leave(t.Context()))(t)
			s.Reconnect(viewer)

			if came, went := presence(), presence(); came != (wire.Presence{Owner: ann, Online: true}) || went.Online || went.LastSeen == 0 {
				t.Errorf("followed %+v and %+v", came, went)
			}
			if came, went := change(), change(); came.ID != ann || !came.OwnerFirst || !went.OwnerLast {
				t.Errorf("watched %+v and %+v", came, went)
			}
			if n := count(); n.Leases != 2 || n.Owners != 1 {
				t.Errorf("counted %+v", n)
			}
		})
	}
}

func TestMergedMetaOutlivesTheEpoch(t *testing.T) {
	s := rollcalltest.New(t)
	c := s.Client(clientsdk.Config{Session: true})
	l := keep(t, c, clientsdk.Registration{Owner: "ann", Meta: map[string]string{"name": "Ann", "status": "away"}})
	must(l.Update(t.Context(), clientsdk.MergeMeta(map[string]string{"mood": "ok"}, "status")))(t)
	renewEpoch(t, s, l)
	if got, want := must(c.Lease(t.Context(), l.ID()))(t).Meta, map[string]string{"name": "Ann", "mood": "ok"}; !maps.Equal(got, want) {
		t.Errorf("meta %v, want %v", got, want)
	}
}

func TestLeaveOnClose(t *testing.T) {
	s := rollcalltest.New(t)
	observer, c := s.Client(), s.Client(clientsdk.Config{Session: true})
	reg := clientsdk.Registration{ID: "tab", LeaveOnClose: time.Millisecond}
	if _, err := observer.Register(t.Context(), reg); !errors.Is(err, wire.CodeInvalidRequest) {
		t.Errorf("without a session: %v", err)
	}
	keep(t, c, reg)
	c.Close()
	testenv.Eventually(t, 30*time.Second, "the lease has left", func() bool { return must(observer.Lease(t.Context(), "tab"))(t).State == "left" })
}

func TestSendToOwnerAndService(t *testing.T) {
	for _, session := range []bool{false, true} {
		t.Run(fmt.Sprint("session ", session), func(t *testing.T) {
			c := rollcalltest.New(t).Client(clientsdk.Config{Session: session})
			ctx, stop := context.WithTimeout(t.Context(), 30*time.Second)
			defer stop()
			must(c.SendToOwner(ctx, ann, clientsdk.Message{Body: "while you were away"}))(t)
			phone := keep(t, c, clientsdk.Registration{Owner: ann})
			must(phone.AddChild(ctx, clientsdk.ChildRegistration{Service: "lobby"}))(t)
			if d := must(c.SendToService(ctx, "lobby", clientsdk.Message{Body: "hello"}))(t); d.Recipients != 1 {
				t.Errorf("delivered %+v", d)
			}

			var got []string
			err := c.Inbox(ctx, phone, clientsdk.InboxConfig{}, func(_ context.Context, m clientsdk.Received) error {
				if got = append(got, m.Owner+"/"+m.Service); len(got) == 2 {
					stop()
				}
				return nil
			})
			if !errors.Is(err, context.Canceled) || got[0] != ann+"/" || got[1] != "/lobby" {
				t.Errorf("got %q, then %v", got, err)
			}
		})
	}
}
