package raftstore

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/registry"
)

func TestMessageToLargeRoomPostponesFlushes(t *testing.T) {
	m := newMachine(t)
	m.flushBytes = 8 << 20
	commands := []registry.Command{&registry.SetRules{Level: registry.PresenceRules}, &registry.Serve{Term: 1, ClusterID: "c"}}
	for i := range largeFanout {
		commands = append(commands, &registry.Grant{NS: "ns", ID: fmt.Sprint(i), TTL: 60_000, Spec: registry.Spec{Service: "room"}})
	}
	m.apply(t, 1, commands...)
	before := m.postponesFlush()
	m.apply(t, 2, &registry.Deliver{NS: "ns", Service: "room", TTL: 60_000})
	during := m.postponesFlush()
	m.start = m.start.Add(-fanoutGap)
	if after := m.postponesFlush(); before || !during || after {
		t.Errorf("postponed before the message: %v, after it: %v, after a pause: %v", before, during, after)
	}
}
