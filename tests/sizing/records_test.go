//go:build linux

package sizing_test

import (
	"context"
	"fmt"
	"testing"
)

// These flags keep one kind of record from growing, or let it grow beyond its default limit.
const (
	fewEnds    = "--certificate-max=1000"
	fewEvents  = "--event-max=1000"
	manyEvents = "--event-max=1000000"
)

// messagesPerRoom is so high that the mailboxes weigh little beside their tombstones.
const messagesPerRoom = 250

// record is a kind of record that a node retains.
type record struct {
	name  string   // begins its row in the manual
	flags []string // of the node
	calls int      // of add; enough to outweigh the noise
	adds  int      // records per call
	add   func(ctx context.Context, n *node, i int) error
}

var records = []record{
	{name: "end record", flags: []string{fewEvents}, calls: 40_000, adds: 1, add: addVisit},
	{name: "event", flags: []string{fewEnds, manyEvents}, calls: 40_000, adds: 2, add: addVisit},
	{name: "tombstone", flags: []string{fewEnds, fewEvents}, calls: 64, adds: roomSize * messagesPerRoom, add: addTombstones},
	{name: "mailbox", calls: 40_000, adds: 1, add: addMailbox},
	{name: "offline owner", flags: []string{fewEnds, fewEvents}, calls: 40_000, adds: 1, add: addOwner},
}

// read returns the manual's figure for the record, in bytes of live heap.
func (r record) read(tb testing.TB) int { return figuresOf(tb, r.name, 1)[0] }

// BenchmarkSizingRecord measures by how much the live heap of a node grows with each kind of record.
// Resident memory grows in steps that are too coarse for that.
func BenchmarkSizingRecord(b *testing.B) {
	binary := build(b)
	for _, r := range records {
		b.Run(r.name, func(b *testing.B) {
			manual := r.read(b)
			n := startNode(b, binary, r.flags...)
			calls := shortened(r.calls)

			// The first records also fill buffers and caches.
			warmUp := calls / 4
			forEach(b, warmUp, func(ctx context.Context, i int) error { return r.add(ctx, n, i) })
			before := n.liveUsage(b)

			forEach(b, calls, func(ctx context.Context, i int) error { return r.add(ctx, n, warmUp+i) })
			after := n.liveUsage(b)

			added := float64(calls * r.adds)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric((after.stored-before.stored)/added, "B-of-state")
			wantWithinAThird(b, (after.heap-before.heap)/added, manual, "B")
		})
	}
}

// addVisit leaves an end record and two events.
func addVisit(ctx context.Context, n *node, i int) error {
	return n.passBy(ctx, visitor{id: longID(i)})
}

func addTombstones(ctx context.Context, n *node, i int) error {
	room := fmt.Sprint("room-", i)
	var members []visitor
	for member := range roomSize {
		members = append(members, visitor{id: longID(i*roomSize + member), service: room})
	}

	return n.visit(ctx, members, func() (int, error) {
		return sendMany(ctx, n.client.SendToService, room, messagesPerRoom)
	})
}

// addMailbox leaves a mailbox with one tombstone.
func addMailbox(ctx context.Context, n *node, i int) error {
	sent, err := sendMany(ctx, n.client.Send, longID(i), 1)
	if err != nil {
		return err
	}
	return n.acknowledge(ctx, longID(i), sent)
}

func addOwner(ctx context.Context, n *node, i int) error {
	return n.passBy(ctx, device(i))
}
