package mail_test

import (
	"fmt"
	"runtime"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// The tombstones that remain belong to a few mailboxes, so they lie in every chunk of the slab.
func TestDeletedMailReturnsItsMemory(t *testing.T) {
	const members, messages = 200, 500
	b := testbed.NewOwnerMail(t)
	b.Entry(&SetRules{Level: core.ReliableMailRules})
	fillRoom(b, members, func(i int) string { return fmt.Sprint(i) })
	flushedHeap := func() int {
		b.R.Flush(func(record.Kind, []byte, []byte) {})
		return int(testbed.Heap())
	}
	empty := flushedHeap()

	for n := range messages {
		c := testbed.ToRoom(n + 1)
		c.TTL = 1 << 30
		b.Entry(c)
	}
	full := flushedHeap() - empty
	if got := full / (members * messages); got > 120 {
		t.Errorf("got %d bytes for each copy, want at most 120", got)
	}

	b.Limits(mail.Limits{Tombstones: 10})
	for i := 5; i < members; i++ {
		b.Entry(&DeleteMail{NS: "ns", Mailbox: fmt.Sprint("m", i)})
	}
	for range 10 {
		b.Entry()
	}

	// The slab may keep up to 32,768 free slots, a third of these.
	if got := flushedHeap() - empty; got > full/2 {
		t.Errorf("got %d bytes after the deletion of most mail, want less than half of %d", got, full)
	}
	if got := len(b.R.Mail().Messages("ns", "m0", 0, 1000, b.ClusterMS()).Messages); got != messages {
		t.Errorf("got %d messages in a mailbox that was not deleted, want %d", got, messages)
	}
	b.Check()
	runtime.KeepAlive(b)
}
