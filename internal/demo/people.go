package demo

import (
	"cmp"
	"context"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// Each flag adds two events and each visit four, so both are rare enough to leave the Events page to the user's experiments.
const (
	typeEvery = time.Minute
	typeFor   = 6 * time.Second
	awayFor   = 45 * time.Second
)

// person is a user of a chat, with one device.
type person struct {
	owner, name string
	rooms       []string
	stays       time.Duration // the length of a visit; 0 for a person who never leaves
	types       bool          // in the first room
}

// people returns the users of the chat. Each room has one who never leaves.
func people(key ticketKey) (all []program) {
	for _, p := range []person{
		{owner: "ann", name: "Ann Okafor", rooms: []string{"lobby", "support"}, types: true},
		{owner: "bob", name: "Bob Lindqvist", rooms: []string{"lobby", "design"}},
		{owner: "chen", name: "Chen Wei", rooms: []string{"design"}},
		{owner: "dana", name: "Dana Rossi", rooms: []string{"lobby"}, stays: 90 * time.Second},
		{owner: "eli", name: "Eli Navarro", rooms: []string{"support"}, stays: 150 * time.Second},
	} {
		all = append(all, program{
			id: p.owner, kind: thing.Person, name: p.owner,
			ticket: func(context.Context) (string, error) { return key.sign(p) },
			start:  func(r *clientRun) { r.tasks.Go(func() { p.comeAndGo(r) }) },
		})
	}
	return all
}

// comeAndGo repeats visits until the process ends.
func (p person) comeAndGo(r *clientRun) {
	for {
		pause := awayFor
		if err := p.visit(r); err != nil {
			pause = time.Second
		}
		if !backoff.Sleep(r.ctx, pause) {
			return
		}
	}
}

// visit comes online, enters the rooms, and leaves. It returns an error if the visit was cut short.
func (p person) visit(r *clientRun) error {
	device := r.sdk.Start(r.ctx, clientsdk.Registration{ID: wire.TicketPrefix(p.owner) + "laptop", Owner: p.owner, TTL: 8 * time.Second})
	defer func() { _, _ = device.Leave(r.ctx) }() // it retries in the background

	var memberships []clientsdk.ChildRegistration
	for _, room := range p.rooms {
		memberships = append(memberships, clientsdk.ChildRegistration{ID: device.ID() + "." + room, Service: room})
	}
	if _, err := device.AddChildren(r.ctx, memberships); err != nil {
		return err
	}
	r.ready.Store(true)

	for {
		select {
		case <-r.ctx.Done():
			return r.ctx.Err()
		case <-device.Done():
			return device.Err()
		case <-time.After(cmp.Or(p.stays, typeEvery)):
		}

		if p.stays > 0 {
			return nil
		}
		if p.types {
			showTyping(r.ctx, device, p.rooms[0])
		}
	}
}

// showTyping raises the flag for a moment. If a request fails, the flag's TTL lowers it.
func showTyping(ctx context.Context, device *clientsdk.Lease, room string) {
	flag, err := device.AddChild(ctx, clientsdk.ChildRegistration{Service: room, Tags: []string{"flag:typing"}, TTL: 2 * typeFor})
	if err == nil && backoff.Sleep(ctx, typeFor) {
		_ = flag.Leave(ctx)
	}
}
