package node

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/registry"
)

func (c *cluster) register(id string, lease wire.Registration) (g wire.Grant) {
	c.t.Helper()
	c.mustRequest(c.awaitLeader(), "PUT", "/v1/leases/"+id, lease, 201).decodeInto(c.t, &g)
	return g
}

func (c *cluster) leave(id string, epoch uint64) {
	c.t.Helper()
	c.mustRequest(c.awaitLeader(), "DELETE", fmt.Sprintf("/v1/leases/%s?epoch=%d", id, epoch), nil, 200)
}

// registerGateway registers a lease with children in the service "sensors".
func (c *cluster) registerGateway(children int) wire.Parent {
	c.t.Helper()
	gateway := wire.Parent{ID: "gateway", Epoch: c.grantLease(c.awaitLeader(), "gateway", time.Hour).Epoch}
	leases := make([]wire.NamedRegistration, children)
	for i := range leases {
		leases[i].ID, leases[i].Service = fmt.Sprint("sensor-", i), "sensors"
	}
	for batch := range slices.Chunk(leases, wire.MaxRegistrations) {
		c.mustRequest(c.awaitLeader(), "POST", wire.PathRegistrations, wire.Registrations{Parent: &gateway, Leases: batch}, 200)
	}
	return gateway
}

func countSensors(r *runningNode) (n int) {
	r.store.View(func(replica *registry.Replica, _ time.Duration) {
		n = replica.Presence().Count("default", "sensors").Leases
	})
	return n
}

// beginCascade ends the gateway, and stops the leader's ticks, so that the cascade stays
// unfinished until the caller opens that gate.
func (c *cluster) beginCascade(gateway wire.Parent) (leader *runningNode) {
	c.t.Helper()
	leader = c.awaitLeader()
	before := countSensors(leader)
	leader.tick.close()
	c.leave(gateway.ID, gateway.Epoch)
	c.grantLease(leader, "bystander", time.Hour) // every entry takes a step
	if left := countSensors(leader); left == 0 || left == before {
		c.t.Fatalf("%d of %d children are left, want an unfinished cascade", left, before)
	}
	return leader
}

// readEnds long-polls the events of the sensors after a revision until it has n of them.
func (c *cluster) readEnds(r *runningNode, after uint64, n int) (events []wire.Event, next uint64) {
	c.t.Helper()
	for len(events) < n {
		var page wire.EventPage
		c.mustRequest(r, "GET", fmt.Sprintf("/v1/watch?service=sensors&wait_ms=15000&after=%d", after), nil, 200).decodeInto(c.t, &page)
		if len(page.Events) == 0 {
			c.t.Fatalf("%s has only %d of %d events", r.name, len(events), n)
		}
		events, after = append(events, page.Events...), page.Next
	}
	return events, after
}

func TestCascadeSurvivesItsLeader(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		const children = 5000
		c.startThreeNodes()
		gateway := c.registerGateway(children)
		start := c.readRevision(c.awaitLeader())
		old := c.beginCascade(gateway)
		events, next := c.readEnds(old, start, 1)
		c.isolateNode(old)
		old.tick.open()
		c.killNode(old)

		rest, _ := c.readEnds(c.anyFollower(), next, children-len(events))
		events = append(events, rest...)
		ended := make(map[string]bool)
		for _, e := range events {
			if ended[e.ID] || e.Type != "left" {
				t.Fatalf("a second or wrong event: %+v", e)
			}
			ended[e.ID] = true
		}

		restarted := c.startNodeAt(old.name, old.host, config.Config{BootstrapExpect: 3})
		c.awaitReady()
		c.awaitSameRevision()
		again, _ := c.readEnds(restarted, start, children)
		same := slices.EqualFunc(again, events, func(a, b wire.Event) bool { return a.Revision == b.Revision && a.ID == b.ID })
		if left := countSensors(restarted); !same || left != 0 || len(ended) != children {
			t.Errorf("%d children ended; the old leader has %d events (the same: %v) and %d children", len(ended), len(again), same, left)
		}
	})
}

func (c *cluster) readOwner(owner string) (o wire.Owner) {
	c.t.Helper()
	c.mustRequest(c.anyFollower(), "GET", wire.PathOwners+"/"+owner+"?consistency=linearizable", nil, 200).decodeInto(c.t, &o)
	return o
}

// addTicketSigner registers a new key. It returns the key's id, and a function that signs a ticket
// with which an owner may send to everybody.
func (c *cluster) addTicketSigner() (id string, sign func(owner string) string) {
	c.t.Helper()
	public, private, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKIXPublicKey(public)
	body := map[string]string{"public_key": string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))}
	var key wire.TicketKey
	c.mustRequest(c.awaitLeader(), "POST", "/v1/ticket-keys", body, 201).decodeInto(c.t, &key)
	return key.ID, func(owner string) string {
		claims := jwt.MapClaims{"aud": "rollcall:default", "sub": owner, "send": []string{"*"}, "exp": time.Now().Add(time.Minute).Unix()}
		ticket, _ := jwt.NewWithClaims(jwt.SigningMethodEdDSA, claims).SignedString(private)
		return ticket
	}
}

// addTicketKey registers a new key. It returns the key's id, and a function that reports
// whether the cluster accepts a ticket of that key.
func (c *cluster) addTicketKey() (id string, accepted func() bool) {
	c.t.Helper()
	id, sign := c.addTicketSigner()
	return id, func() bool {
		a, err := c.sendRequestTo(c.awaitLeader().host, "GET", wire.PathOwners+"/ann", nil, "Authorization", "Bearer "+sign("ann"))
		if err != nil || a.status != 200 && a.status != 401 {
			c.t.Fatalf("a request with a ticket: %d %s, %v", a.status, a.body, err)
		}
		return a.status == 200
	}
}

// The backup goes into a new cluster, so everything that the test finds there came with it.
func TestBackupKeepsPresence(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		const children, hour = 1500, 3_600_000
		source := c.startNodeAt("x1", "10.0.5.1", config.Config{BootstrapExpect: 1, Join: []string{"10.0.5.1:7702"}})
		c.awaitReady()
		phone := c.register("phone", wire.Registration{Owner: "ann", TTLMS: hour})
		c.register("phone.1", wire.Registration{Service: "lobby", Parent: &wire.Parent{ID: "phone", Epoch: phone.Epoch}})
		c.leave("tab", c.register("tab", wire.Registration{Owner: "bob"}).Epoch)
		var bob wire.Owner
		c.mustRequest(source, "GET", wire.PathOwners+"/bob", nil, 200).decodeInto(t, &bob)
		c.mustRequest(source, "POST", wire.PathOwners+"/bob/messages", map[string]any{"body": "hello"}, 201)
		_, accepted := c.addTicketKey()
		c.beginCascade(c.registerGateway(children))
		backup := c.mustRequest(source, "GET", wire.PathSnapshot, nil, 200).body
		orphans := countSensors(source)
		source.tick.open()
		source.stopAndCheck(t)
		delete(c.nodes, source.name)

		c.startThreeNodes()
		restored := c.restoreBackup(c.anyFollower(), "", backup)
		if events, _ := c.readEnds(c.awaitLeader(), restored.Revision, orphans); len(events) != orphans || orphans == 0 || countSensors(c.awaitLeader()) != 0 {
			t.Errorf("%d events for the %d orphans of the backup", len(events), orphans)
		}
		if ann := c.readOwner("ann"); !ann.Online || len(ann.Devices) != 1 || ann.Devices[0].Epoch != phone.Epoch {
			t.Errorf("ann: %+v", ann)
		}
		if got := c.readOwner("bob"); got.Presence != bob.Presence || got.LastSeen == 0 {
			t.Errorf("bob: %+v, want %+v", got.Presence, bob.Presence)
		}
		if !accepted() {
			t.Error("the key of the tickets is lost")
		}

		c.register("laptop", wire.Registration{Owner: "bob"})
		var page wire.MessagesPage
		c.mustRequest(c.awaitLeader(), "GET", "/v1/mailboxes/laptop/messages", nil, 200).decodeInto(t, &page)
		if len(page.Messages) != 1 || string(page.Messages[0].Body) != `"hello"` {
			t.Errorf("the mail of bob's next device: %+v", page)
		}

		sleep(time.Minute)
		if l := c.readLease(c.awaitLeader(), "phone.1"); l.State != "alive" {
			t.Errorf("a child of a live parent: %+v", l)
		}
		c.leave("phone", phone.Epoch)
		sleep(time.Second)
		if l := c.readLease(c.awaitLeader(), "phone.1"); l.State != "left" {
			t.Errorf("a child of a parent that left: %+v", l)
		}
		c.awaitSameRevision()
	})
}

func TestRestoreRevivesNoTicketKey(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		id, revoked := c.addTicketKey()
		backup := c.takeBackup(c.awaitLeader())
		c.mustRequest(c.awaitLeader(), "DELETE", "/v1/ticket-keys/"+id, nil, 200)
		_, added := c.addTicketKey()
		c.restoreBackup(c.awaitLeader(), "", backup)
		if revoked() || !added() {
			t.Errorf("accepted: the revoked key %v, the key that was added after the backup %v", revoked(), added())
		}
	})
}
