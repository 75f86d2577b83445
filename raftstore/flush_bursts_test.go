package raftstore

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// The sizes from which the registry gives a flush hint.
const (
	massExpiry  = 100 // leases
	largeFanout = 100 // recipients
)

// expireInMass grants and flushes 3,000 leases, and then expires them. It calls check after each entry.
func expireInMass(t *testing.T, kept uint32, check func(*machine)) *machine {
	t.Helper()
	m := newMachine(t)
	m.flushBytes = 32 << 10
	m.apply(t, 1, &registry.Serve{Term: 1, ClusterID: "c", Retention: registry.Retention{History: history.Limits{EndMax: kept, EventMax: kept}}})
	var grants []registry.Command
	for i := range 3000 {
		grants = append(grants, grant(fmt.Sprint("lease-", i)))
	}
	var burials []expiry.Expiration
	for _, r := range m.apply(t, 2, grants...).Results {
		burials = append(burials, expiry.Expiration{Epoch: r.Lease.Epoch})
	}
	must(t, m.flush())
	for part := range slices.Chunk(burials, massExpiry) {
		m.apply(t, m.applied.Load()+1, &registry.Expire{Term: 1, Expirations: part})
		check(m)
	}
	return m
}

func checkStored(t *testing.T, m *machine, index uint64) {
	t.Helper()
	r := registry.NewReplica("n1")
	must(t, m.stateDB.Load(r))
	if r.Index() != index || index == m.replica.Index() && r.Digest() != m.replica.Digest() {
		t.Fatalf("state.db has index %d, want %d; digest %x, the replica's %x", r.Index(), index, r.Digest(), m.replica.Digest())
	}
}

func TestHistoryOfMassExpiryIsCapturedAfterwardsInParts(t *testing.T) {
	m := expireInMass(t, 300, func(m *machine) {
		if m.stateDB.QueuedBytes() > 0 || len(m.parts) > 0 {
			t.Fatalf("entry %d was captured", m.applied.Load())
		}
	})
	m.start = m.start.Add(-time.Hour)
	for i := range 15 { // these entries forget events that earlier parts have
		m.apply(t, m.applied.Load()+1, grant(fmt.Sprint("later-", i)))
	}
	if len(m.parts) != 15 {
		t.Fatalf("%d parts after 15 entries", len(m.parts))
	}
	must(t, m.stateDB.Flush())
	checkStored(t, m, 2)

	m.lockForCapture()
	var sizes []int
	inParts := 0
	for _, part := range m.parts {
		sizes = append(sizes, part.Size())
		inParts += part.Size()
	}
	m.captureLocked()
	m.mu.Unlock()
	sizes = append(sizes, m.stateDB.QueuedBytes()-inParts)
	if got, most := slices.Max(sizes), 2*m.flushBytes/flushSteps; got > most {
		t.Errorf("got a capture of %d bytes, want at most %d", got, most)
	}

	m.flushBytes = m.stateDB.QueuedBytes() / 5
	m.flushIfLarge() // must not hold up Raft
	checkStored(t, m, 2)
	must(t, m.flush())
	checkStored(t, m, m.applied.Load())
}

func TestHistoryOfMassExpiryIsBounded(t *testing.T) {
	m := expireInMass(t, 10_000, func(m *machine) {
		if size := m.replica.FlushSize(); size > (maxHistory+5)*m.flushBytes {
			t.Fatalf("%d bytes wait in the replica", size)
		}
	})
	must(t, m.flush())
	checkStored(t, m, m.applied.Load())
}

func TestRestoreDropsCapturedParts(t *testing.T) {
	m := expireInMass(t, 300, func(*machine) {})
	m.capturePart()
	m.setReplica(m.newReplica(), 100, 1, nil)
	if m.queueCapture(nil); m.stateDB.QueuedPartBytes() > 0 {
		t.Error("records of the old replica are queued")
	}
}

func TestMessageToLargeRoomPostponesFlushes(t *testing.T) {
	m := newMachine(t)
	m.flushBytes = 8 << 20
	commands := []registry.Command{&registry.SetRules{Level: core.PresenceRules}, &registry.Serve{Term: 1, ClusterID: "c"}}
	for i := range largeFanout {
		commands = append(commands, &registry.Grant{NS: "ns", ID: fmt.Sprint(i), TTL: 60_000, Spec: lease.Spec{Service: "room"}})
	}
	m.apply(t, 1, commands...)
	before := m.postponesFlush()
	m.apply(t, 2, &registry.Deliver{NS: "ns", Service: "room", TTL: 60_000})
	during := m.postponesFlush()
	m.start = m.start.Add(-scatteredGap)
	if after := m.postponesFlush(); before || !during || after {
		t.Errorf("postponed before the message: %v, after it: %v, after a pause: %v", before, during, after)
	}
}
