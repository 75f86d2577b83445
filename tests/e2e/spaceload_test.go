//go:build e2e && linux

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
)

// The users of the cluster in TestSoakWithinLimits.

const (
	soakDevices   = 200 // with the default TTL; every tenth reads mail
	deafRooms     = 3   // their members read nothing
	deafRoomSize  = 1000
	absentReaders = 400 // ids without a lease, which get large bodies
)

// spaceLoad is a chat, a fleet and mail that nobody reads.
type spaceLoad struct {
	t      *testing.T
	client *clientsdk.Client
	admin  *admin.Client

	holders  []*clientsdk.Lease
	visits   atomic.Int64 // that have begun
	commands atomic.Int64 // that devices have handled
	// mailIsFull is set from the first unread message until the cluster has recovered.
	mailIsFull atomic.Bool
	complain   sync.Once
}

// startSpaceLoad registers the holders, and keeps chat and fleet busy until the test ends.
func startSpaceLoad(t *testing.T, nodes cluster) *spaceLoad {
	t.Helper()
	client, err := clientsdk.New(clientsdk.Config{Endpoints: nodes.endpoints()})
	if err != nil {
		t.Fatal(err)
	}
	l := &spaceLoad{t: t, client: client, admin: admin.New(client)}

	var running sync.WaitGroup
	t.Cleanup(func() {
		running.Wait()
		client.Close()
	})

	l.register(soakDevices, func(i int) clientsdk.Registration {
		return clientsdk.Registration{ID: fmt.Sprint("device-", i), Owner: fmt.Sprint("thing-", i), Service: "fleet"}
	})
	l.register(deafRooms*deafRoomSize, func(i int) clientsdk.Registration {
		return clientsdk.Registration{ID: fmt.Sprint("deaf-", i), Service: fmt.Sprint("deaf-", i%deafRooms), TTL: 30 * time.Second}
	})

	ctx := t.Context()
	for i := 0; i < soakDevices; i += 10 {
		running.Go(func() { l.readCommands(ctx, l.holders[i]) })
	}
	running.Go(func() {
		for i := 0; ctx.Err() == nil; i += 10 {
			_, err := client.SendToOwner(ctx, fmt.Sprint("thing-", i%soakDevices), clientsdk.Message{Body: "reboot"})
			l.checkSend(err)
			l.visit(ctx)
			pass(ctx, 100*time.Millisecond)
		}
	})
	return l
}

// register adds n holders, which do not register again when they have lost their lease.
func (l *spaceLoad) register(n int, describe func(i int) clientsdk.Registration) {
	leases := make([]*clientsdk.Lease, n)
	var next atomic.Int64
	inParallel(32, func() bool {
		i := int(next.Add(1)) - 1
		if i >= n {
			return false
		}

		reg := describe(i)
		reg.SingleEpoch = true
		leases[i] = l.client.Start(context.Background(), reg)
		for leases[i].Epoch() == 0 && leases[i].Err() == nil {
			pass(context.Background(), 5*time.Millisecond)
		}
		return true
	})
	l.holders = append(l.holders, leases...)
}

func (l *spaceLoad) readCommands(ctx context.Context, device *clientsdk.Lease) {
	_ = l.client.Inbox(ctx, device, clientsdk.InboxConfig{}, func(context.Context, clientsdk.Received) error {
		l.commands.Add(1)
		return nil
	}) // checkHolders reports a lost lease
}

// inParallel repeats step in n goroutines, each until it returns false.
func inParallel(n int, step func() (again bool)) {
	var workers sync.WaitGroup
	for range n {
		workers.Go(func() {
			for step() {
			}
		})
	}
	workers.Wait()
}

// profile is the meta of a visitor: 8 KB, so that a few thousand visits make a long history.
var profile = func() map[string]string {
	meta := make(map[string]string)
	for i := range 16 {
		meta[fmt.Sprint("field-", i)] = strings.Repeat("x", 500)
	}
	return meta
}()

func visitID(n int64) string { return fmt.Sprint("visit-", n) }

// visit lets a person join a room, say something, acknowledge its mail and leave.
func (l *spaceLoad) visit(ctx context.Context) {
	n := l.visits.Add(1)
	id, room := visitID(n), fmt.Sprint("room-", n%8)

	reg := wire.Registration{Service: room, Owner: fmt.Sprint("person-", n), Meta: profile, TTLMS: 60_000}
	grant, err := l.client.Grant(ctx, id, reg, clientsdk.GrantOptions{Key: id})
	if l.checkNotForSpace("a registration", err); err != nil {
		return
	}

	_, err = l.client.SendToService(ctx, room, clientsdk.Message{Body: "hello"})
	l.checkSend(err)
	if page, err := l.admin.Messages(ctx, id, admin.MessagesQuery{}); err == nil && len(page.Messages) > 0 {
		_, err = l.admin.Ack(ctx, id, wire.Ack{Epoch: grant.Epoch, UpTo: page.Next})
		l.checkNotForSpace("an ack", err)
	}

	_, err = l.client.Release(ctx, id, grant.Epoch)
	l.checkNotForSpace("a leave", err)
}

// chatWhile makes visits as fast as it can.
func (l *spaceLoad) chatWhile(more func() bool) {
	inParallel(16, func() bool {
		l.visit(l.t.Context())
		return more() && !l.t.Failed()
	})
}

// growLog adds 8 MB to the log with few requests, and leaves no lease behind for long.
func (l *spaceLoad) growLog() {
	meta := maps.Clone(profile)
	for key, value := range profile {
		meta["other-"+key] = value
	}

	var next atomic.Int64
	inParallel(64, func() bool {
		n := next.Add(1)
		_, err := l.client.Grant(l.t.Context(), fmt.Sprint("filler-", n%64), wire.Registration{Meta: meta}, clientsdk.GrantOptions{})
		l.checkNotForSpace("a registration", err)
		return n < 500
	})
}

// keptVisits returns how many of the latest visits still have their end record.
func (l *spaceLoad) keptVisits() int {
	all := int(l.visits.Load())
	isKept := func(n int) bool {
		_, err := l.client.Lease(l.t.Context(), visitID(int64(n)))
		return err == nil
	}

	// A visit whose registration failed has no record, so the search looks at two.
	return all - sort.Search(all, func(i int) bool { return isKept(i+1) || isKept(i+2) })
}

// isForSpace reports whether the cluster has refused a request for lack of space. Other failures
// are expected while a node restarts or is overloaded.
func isForSpace(err error) bool {
	p, ok := errors.AsType[*wire.Problem](err)
	if !ok || p.Code != wire.CodeOverloaded {
		return false
	}
	return strings.Contains(p.Detail, "space") || strings.Contains(p.Detail, "disk")
}

func (l *spaceLoad) checkNotForSpace(what string, err error) {
	if isForSpace(err) {
		l.complain.Do(func() {
			l.t.Errorf("%s after %d visits: got %v, want no refusal for space", what, l.visits.Load(), err)
		})
	}
}

func (l *spaceLoad) checkSend(err error) {
	if !l.mailIsFull.Load() {
		l.checkNotForSpace("a message", err)
	}
}

// unreadMail is a way to send mail that nobody reads.
type unreadMail struct {
	name      string
	mailboxes []string
	send      func(ctx context.Context, n int) error
}

// largeBodies takes much disk and little memory.
func (l *spaceLoad) largeBodies() unreadMail {
	mailboxes := numberedIDs("absent-", absentReaders)
	body := make([]byte, 60_000)
	return unreadMail{"large bodies", mailboxes, func(ctx context.Context, n int) error {
		_, err := l.client.Send(ctx, mailboxes[n%len(mailboxes)], clientsdk.Message{Binary: body})
		return err
	}}
}

// smallCopies takes more memory than disk.
func (l *spaceLoad) smallCopies() unreadMail {
	return unreadMail{"small copies", numberedIDs("deaf-", deafRooms*deafRoomSize), func(ctx context.Context, n int) error {
		_, err := l.client.SendToService(ctx, fmt.Sprint("deaf-", n%deafRooms), clientsdk.Message{Body: "news"})
		return err
	}}
}

func numberedIDs(prefix string, n int) []string {
	ids := make([]string, n)
	for i := range ids {
		ids[i] = fmt.Sprint(prefix, i)
	}
	return ids
}

// deleteMail empties some mailboxes.
func (l *spaceLoad) deleteMail(endpoint string, mailboxes []string) {
	var next atomic.Int64
	inParallel(8, func() bool {
		i := int(next.Add(1)) - 1
		if i >= len(mailboxes) {
			return false
		}

		for left := (wire.MailDeleted{Remaining: 1}); left.Remaining > 0; {
			if a := insist("DELETE", endpoint, wire.PathMail+"?mailbox="+mailboxes[i], nil, &left); !a.ok() {
				l.t.Errorf("delete the mail of %s: got %v: %s, want 200", mailboxes[i], a, a.problem.Detail)
				return false
			}
		}
		return true
	})
}

// checkHolders fails if the cluster has ended the lease of a running holder.
func (l *spaceLoad) checkHolders() {
	l.t.Helper()
	for _, lease := range l.holders {
		if err := lease.Err(); err != nil {
			l.t.Fatalf("holder %s: got %v, want its lease alive", lease.ID(), err)
		}
	}
}
