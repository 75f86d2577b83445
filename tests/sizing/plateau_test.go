//go:build linux

// Package sizing_test checks the manual's advice on memory against real nodes. It reads both the loads
// and the figures from the page.
package sizing_test

import (
	"context"
	"fmt"
	"testing"
)

const (
	roomSize       = 20
	roomsPerPerson = 3
	chatAccounts   = 20_000
)

// load is a row of the manual's table of plateaus.
type load struct {
	clients       int // connected to the node
	registrations int // per day
	deliveries    int // per day
	plateauMB     int
}

// installation is a way to use rollcall.
type installation struct {
	name      string // begins its row
	replayDay func(*testing.B, *node, load)
	client    func(i int) visitor
}

var installations = []installation{
	{name: "small cluster", replayDay: replayLocks, client: instance},
	{name: "chat", replayDay: replayChat, client: person},
	{name: "fleet", replayDay: replayFleet, client: device},
}

func (i installation) read(tb testing.TB) load {
	figures := figuresOf(tb, i.name, 4)
	return load{
		clients:       shortened(figures[0]),
		registrations: shortened(figures[1]),
		deliveries:    shortened(figures[2]),
		plateauMB:     figures[3],
	}
}

// BenchmarkSizingPlateau replays a day's traffic as fast as a node with default settings takes it. The node then
// holds the records that it would hold at any time from its second day on.
func BenchmarkSizingPlateau(b *testing.B) {
	binary := build(b)
	for _, i := range installations {
		b.Run(i.name, func(b *testing.B) {
			l := i.read(b)
			n := startNode(b, binary)

			i.replayDay(b, n, l)
			n.connect(b, l.clients, i.client)
			used := n.peakUsage(b)

			b.ReportMetric(0, "ns/op")
			b.ReportMetric(used.stored/1e6, "MB-of-state")
			wantWithinAThird(b, used.resident/1e6, l.plateauMB, "MB")
		})
	}
}

func instance(i int) visitor {
	return visitor{id: longID(i), service: fmt.Sprint("service-", i%10)}
}

// replayLocks registers and releases leases that each have a new id, as the holders of locks do.
func replayLocks(b *testing.B, n *node, l load) {
	forEach(b, l.registrations, func(ctx context.Context, i int) error {
		return n.passBy(ctx, visitor{id: "stock:" + longID(i)})
	})
}

// person has a new id for each visit, like a browser tab. Consecutive people share their rooms.
func person(i int) visitor {
	v := visitor{id: longID(i), owner: fmt.Sprint("person-", i%chatAccounts)}
	for room := range roomsPerPerson {
		v.rooms = append(v.rooms, fmt.Sprintf("room-%d-%d", i/roomSize, room))
	}
	return v
}

// replayChat lets groups of people meet in their rooms and talk in one of them.
func replayChat(b *testing.B, n *node, l load) {
	forEach(b, l.registrations/roomSize, func(ctx context.Context, group int) error {
		var people []visitor
		for i := range roomSize {
			people = append(people, person(l.clients+group*roomSize+i))
		}

		return n.visit(ctx, people, func() (int, error) {
			return sendMany(ctx, n.client.SendToService, people[0].rooms[0], l.deliveries/l.registrations)
		})
	})
}

// device keeps its id, which is also its owner, as in the guide to devices.
func device(i int) visitor {
	name := fmt.Sprint("valve-", i)
	return visitor{id: name, owner: name, service: "valves"}
}

// replayFleet lets each device connect several times, and get commands each time.
func replayFleet(b *testing.B, n *node, l load) {
	for range l.registrations / l.clients {
		forEach(b, l.clients, func(ctx context.Context, i int) error {
			d := device(i)
			return n.visit(ctx, []visitor{d}, func() (int, error) {
				return sendMany(ctx, n.client.SendToOwner, d.owner, l.deliveries/l.registrations)
			})
		})
	}
}
