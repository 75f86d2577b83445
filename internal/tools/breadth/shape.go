//go:build linux

package main

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
)

// The size of a cluster is the number of instances of its largest service.
const (
	minSize = 50     // each part has an item, and each client a call
	maxSize = 10_000 // the room and an owner's mail are at their limits

	fillers   = 64 // concurrent requests
	fillTries = 5
	longTTL   = 24 * time.Hour
)

// The rows and the programs in clients/ use these names, too.
const (
	hugeService = "checkout"
	largeRoom   = "Großer-Saal-大广间"
	deepMailbox = "deep"
	deadMailbox = "dead"
	absentOwner = "absent"
	busyLock    = "busy"
	restlessID  = "restless"
)

func instanceID(i int) string {
	return fmt.Sprintf("checkout.eu-central-1.production.example.com:pod-7c9f8d6b5-%06d", i)
}

func personName(i int) string { return fmt.Sprintf("Zoë-Ångström-山田-%06d@example.com", i) }

// part is one kind of data. The cluster has one item of it for each so many of its size.
type part struct {
	name string
	per  int
	add  func(c *cluster, ctx context.Context, i int) error
}

// shape is the data of a cluster, in the order in which it is added.
var shape = []part{
	{"instances of one service", 1, (*cluster).addInstance},
	{"services with one instance", 5, (*cluster).addTinyService},
	{"people", 1, (*cluster).addPerson},
	{"messages in one mailbox", 2, (*cluster).addMessage},
	{"dead letters", 10, (*cluster).addDeadLetter},
	{"messages for an offline owner", 10, (*cluster).addWaitingMessage},
	{"jobs", 10, (*cluster).addJob},
	{"locks, and waiters for one lock", 20, (*cluster).addLock},
	{"registrations of one id", 10, (*cluster).addRegistration},
	{"incidents", 20, (*cluster).addIncident},
	{"expectations", 10, (*cluster).addExpectation},
	{"silences", 20, (*cluster).addSilence},
	{"kept drains", 20, (*cluster).addDrain},
	{"tokens", 5, (*cluster).addToken},
	{"ping keys", 20, (*cluster).addPingKey},
	{"bans", 10, (*cluster).addBan},
}

// fill adds the shape to an empty cluster.
func (c *cluster) fill(ctx context.Context) error {
	for _, id := range []string{deepMailbox, deadMailbox} {
		if _, err := c.grant(ctx, id, wire.Registration{}); err != nil {
			return err
		}
	}

	for _, p := range shape {
		err := inParallel(ctx, c.size/p.per, func(i int) error { return c.addItem(ctx, p, i) })
		if err != nil {
			return fmt.Errorf("add %s: %w", p.name, err)
		}
	}
	return nil
}

// addItem tries again after an election, which the load can cause on a busy machine.
func (c *cluster) addItem(ctx context.Context, p part, i int) (err error) {
	for range fillTries {
		err = p.add(c, ctx, i)
		if !clientsdk.IsNoLeader(err) {
			break
		}
	}
	return err
}

// inParallel calls do for 0 to n-1, up to the first error.
func inParallel(ctx context.Context, n int, do func(i int) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	var taken atomic.Int64
	var workers sync.WaitGroup
	for range fillers {
		workers.Go(func() {
			for ctx.Err() == nil {
				i := int(taken.Add(1)) - 1
				if i >= n {
					return
				}
				if err := do(i); err != nil {
					fail(err)
				}
			}
		})
	}

	workers.Wait()
	return context.Cause(ctx)
}

// grant registers a lease that outlives the benchmark without renewals.
func (c *cluster) grant(ctx context.Context, id string, reg wire.Registration) (*wire.Grant, error) {
	reg.TTLMS = longTTL.Milliseconds()
	return c.client.Grant(ctx, id, reg, clientsdk.GrantOptions{})
}

func (c *cluster) write(ctx context.Context, method, path string, body any) error {
	_, _, err := c.client.Do(ctx, method, path, nil, body, nil)
	return err
}

func (c *cluster) addInstance(ctx context.Context, i int) error {
	reg := wire.Registration{
		Service: hugeService,
		Address: fmt.Sprintf("10.1.%d.%d", i/250, i%250+1),
		Port:    8443,
		Meta:    map[string]string{"site": "Zürich, 東京", "rule": `Host("shop.example.com") && Path("/pay")`},
	}
	for k := range 8 {
		reg.Tags = append(reg.Tags, fmt.Sprintf("feature-%d-%d", k, i%(k+2)))
		reg.Meta[fmt.Sprint("build_", k)] = fmt.Sprintf("%040x", i*k)
	}

	_, err := c.grant(ctx, instanceID(i), reg)
	return err
}

func (c *cluster) addTinyService(ctx context.Context, i int) error {
	name := fmt.Sprint("tiny-", i)
	_, err := c.grant(ctx, name+".1", wire.Registration{Service: name, Address: "10.2.0.1", Port: 1024 + i})
	return err
}

// addPerson adds a person with one device. A tenth of the people enter the room, and a tenth go offline.
func (c *cluster) addPerson(ctx context.Context, i int) error {
	device, err := c.grant(ctx, fmt.Sprint("phone-", i), wire.Registration{Owner: personName(i)})
	if err != nil {
		return err
	}

	switch {
	case i%10 == 0 && i > 0: // a client takes the last seat
		_, err = c.client.Grant(ctx, fmt.Sprint("seat-", i), wire.Registration{
			Service: largeRoom,
			Parent:  &wire.Parent{ID: device.ID, Epoch: device.Epoch},
			Meta:    map[string]string{"name": personName(i)},
		}, clientsdk.GrantOptions{})
	case i%10 == 1:
		_, err = c.client.Release(ctx, device.ID, device.Epoch)
	}
	return err
}

func newMessage(i int) clientsdk.Message {
	return clientsdk.Message{
		From: fmt.Sprint("sender-", i%50),
		Body: map[string]any{"order": i, "note": strings.Repeat("größer ", 50)},
	}
}

func (c *cluster) addMessage(ctx context.Context, i int) error {
	_, err := c.client.Send(ctx, deepMailbox, newMessage(i))
	return err
}

func (c *cluster) addDeadLetter(ctx context.Context, i int) error {
	sent, err := c.client.Send(ctx, deadMailbox, newMessage(i))
	if err != nil {
		return err
	}

	_, err = admin.New(c.client).Nack(ctx, deadMailbox, wire.Nack{IDs: []string{sent.ID}, GiveUp: true, Reason: "no such order"})
	return err
}

func (c *cluster) addWaitingMessage(ctx context.Context, i int) error {
	_, err := c.client.SendToOwner(ctx, absentOwner, newMessage(i))
	return err
}

func (c *cluster) addJob(ctx context.Context, i int) error {
	_, err := c.client.Ping(ctx, fmt.Sprint("job-", i), clientsdk.PingOptions{Schedule: fmt.Sprint(i%60, " 3 * * *"), TZ: "Asia/Tokyo"})
	return err
}

func (c *cluster) addLock(ctx context.Context, i int) error {
	if _, err := c.grant(ctx, "", wire.Registration{Lock: fmt.Sprint("orders:", i)}); err != nil {
		return err
	}

	_, err := c.grant(ctx, "", wire.Registration{Lock: busyLock})
	return err
}

func (c *cluster) addRegistration(ctx context.Context, _ int) error {
	_, err := c.grant(ctx, restlessID, wire.Registration{})
	return err
}

func (c *cluster) addIncident(ctx context.Context, i int) error {
	name := fmt.Sprint("broken-", i)
	g, err := c.grant(ctx, name+".1", wire.Registration{Service: name})
	if err != nil {
		return err
	}

	_, err = c.client.ReleaseFailed(ctx, g.ID, g.Epoch, "out of memory")
	return err
}

func (c *cluster) addExpectation(ctx context.Context, i int) error {
	expected := wire.Expectation{Subject: wire.Subject{Kind: "service", Name: fmt.Sprint("tiny-", i)}, Min: 1}
	return c.write(ctx, http.MethodPost, wire.PathExpectations, wire.Declaration{Expectations: []wire.Expectation{expected}})
}

func (c *cluster) addSilence(ctx context.Context, i int) error {
	silence := wire.NewSilence{Name: fmt.Sprint("tiny-", i), ForMS: longTTL.Milliseconds(), Reason: "Umzug nach Köln"}
	return c.write(ctx, http.MethodPost, wire.PathSilences, silence)
}

func (c *cluster) addDrain(ctx context.Context, i int) error {
	return c.write(ctx, http.MethodPut, wire.PathDrains+"/"+instanceID(c.size-1-i), wire.Drain{Reason: "new disks"})
}

func (c *cluster) addToken(ctx context.Context, i int) error {
	_, err := c.client.CreateToken(ctx, wire.NewToken{Role: "device", IDs: []string{fmt.Sprint("valve-", i)}})
	return err
}

func (c *cluster) addPingKey(ctx context.Context, i int) error {
	return c.write(ctx, http.MethodPost, wire.PathPingKeys, wire.NewPingKey{Jobs: []string{fmt.Sprint("job-", i)}})
}

func (c *cluster) addBan(ctx context.Context, i int) error {
	until := wire.Time(time.Now().Add(longTTL).UnixMilli())
	_, err := c.client.Ban(ctx, wire.Ban{Owner: fmt.Sprint("spammer-", i), Until: until, Reason: "spam"})
	return err
}
