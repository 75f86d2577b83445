package node

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/internal/node/config"
)

// mailScene is a cluster with a webhook, in which a test plays the senders and the readers.
type mailScene struct {
	*postbox
	ns string
}

// runMailScene runs f with one node. Each filter, such as {"id", "a"}, gets a Slack receiver whose host is its value.
func runMailScene(t *testing.T, f func(s *mailScene), filters ...[2]string) {
	runInBubble(t, func(c *cluster) {
		s := &mailScene{postbox: newPostbox(c, "webhook"), ns: wire.DefaultNS}
		for _, filter := range filters {
			s.specs = append(s.specs, receivers.Spec{{"slack", "http://" + filter[1] + "/hush"}, {"name", filter[1]}, filter})
		}

		c.startNodeWith("n1", testHost(1), config.Config{BootstrapExpect: 1, Notify: s.specs}, options{notifyTransport: s.postbox, calm: 20})
		c.awaitReady()
		f(s)
	})
}

// call sends a request to the leader, and fails the test unless it succeeds.
func (s *mailScene) call(method, path string, body any) answer {
	s.t.Helper()
	separator := "?"
	if strings.Contains(path, "?") {
		separator = "&"
	}

	a, err := s.sendRequest(s.awaitLeader(), method, path+separator+"ns="+s.ns, body)
	if err != nil || a.status >= 300 {
		s.t.Fatalf("%s %s: got %d %s (%v), want a success", method, path, a.status, a.body, err)
	}
	return a
}

// register grants a lease for a day.
func (s *mailScene) register(id string, r wire.Registration) (g wire.Grant) {
	s.t.Helper()
	r.TTLMS = (24 * time.Hour).Milliseconds()
	s.call("PUT", "/v1/leases/"+id, r).decodeInto(s.t, &g)
	return g
}

// send sends a message from shop, and returns its id. A TTL of 0 is the default.
func (s *mailScene) send(to string, ttl time.Duration) string {
	s.t.Helper()
	var sent wire.Sent
	message := wire.NewMessage{From: "shop", Body: json.RawMessage("1"), TTLMS: ttl.Milliseconds()}
	s.call("POST", "/v1/mailboxes/"+to+"/messages", message).decodeInto(s.t, &sent)
	return sent.ID
}

// fail sends a message and nacks it.
func (s *mailScene) fail(to string, ttl time.Duration) string {
	s.t.Helper()
	id := s.send(to, ttl)
	s.call("POST", "/v1/mailboxes/"+to+"/nack", wire.Nack{IDs: []string{id}, Reason: "no database"})
	return id
}

// giveUp makes a dead letter.
func (s *mailScene) giveUp(to string) string {
	s.t.Helper()
	id := s.send(to, 0)
	s.call("POST", "/v1/mailboxes/"+to+"/nack", wire.Nack{IDs: []string{id}, Reason: "no such invoice", GiveUp: true})
	return id
}

func (s *mailScene) ack(mailbox, id string) {
	s.t.Helper()
	s.call("POST", "/v1/mailboxes/"+mailbox+"/ack", wire.Ack{IDs: []string{id}})
}

func (s *mailScene) requeue(mailbox, id string) {
	s.t.Helper()
	s.call("POST", "/v1/mailboxes/"+mailbox+"/dead/"+id+"/requeue", nil)
}

func (s *mailScene) openIncidents(query string) []wire.Incident {
	s.t.Helper()
	var list wire.Incidents
	s.call("GET", wire.PathIncidents+"?limit=1000&"+query, nil).decodeInto(s.t, &list)
	return list.Incidents
}

// onlyIncident returns the one open incident, from its own route.
func (s *mailScene) onlyIncident() (in wire.Incident) {
	s.t.Helper()
	open := s.openIncidents("state=open")
	if len(open) != 1 {
		s.t.Fatalf("got the open incidents %+v, want one", open)
	}

	s.call("GET", fmt.Sprint(wire.PathIncidents, "/", open[0].ID), nil).decodeInto(s.t, &in)
	return in
}

func (s *mailScene) expectSummary(want string) {
	s.t.Helper()
	if got := s.onlyIncident().Summary; got != want {
		s.t.Errorf("got the summary\n%s\nwant\n%s", got, want)
	}
}

func (s *mailScene) dismiss() {
	s.t.Helper()
	s.call("POST", fmt.Sprint(wire.PathIncidents, "/", s.onlyIncident().ID, "/dismiss"), wire.NewDismissal{})
}

// expectPosts counts the messages that a filtered receiver has got since the last call.
func (s *mailScene) expectPosts(host string, want int) {
	s.t.Helper()
	if posts := s.take(host); len(posts) != want {
		s.t.Errorf("the receiver for %s got %q, want %d messages", host, posts, want)
	}
}
