package api_test

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

const strictMessage = `{"body":"open","strict":true}`

func TestStrictMessageHidesLaterOnes(t *testing.T) {
	n, c := newServer(t)
	c.mail("a", strictMessage)
	c.mail("a", `{"body":"close"}`)
	if page := c.read(boxOfA + "/messages"); offsets(page) != "1" || !page.Messages[0].Strict || page.Next != 1 {
		t.Errorf("read %+v", page)
	}
	if got := offsets(c.read(boxOfA + "/messages?after=1")); got != "" {
		t.Errorf("read %s behind the strict message", got)
	}
	n.Mu.Lock()
	n.unapplied = []registry.Command{&registry.Ack{NS: wire.DefaultNS, ID: "a", UpTo: 1}}
	n.Mu.Unlock()
	if got := offsets(c.read(boxOfA + "/messages")); got != "2" {
		t.Errorf("a node that lagged behind the ack delivered %s", got)
	}
}

func TestTicketCannotSendStrictMessages(t *testing.T) {
	testTickets(t, api.AccessRequired, api.Config{}, func(_ *testing.T, s *ticketServer) {
		ann := bearing(s.sign("ann", object{"send": []string{"*"}}))
		s.do("POST", "/v1/owners/bob/messages", `{"body":1}`, ann).is(201)
		s.do("POST", "/v1/owners/bob/messages", strictMessage, ann).refuses(wire.CodeForbidden)
	})
}

func TestStaleNodeDeliversNoOverdueMessage(t *testing.T) {
	testTickets(t, api.AccessOpen, api.Config{}, func(t *testing.T, s *ticketServer) {
		s.mail("a", `{"body":1,"ttl_ms":60000}`)
		s.mail("a", `{"body":2,"ttl_ms":1000}`)
		s.mail("a", `{"body":3,"ttl_ms":60000}`)
		s.node.Mu.Lock()
		s.node.ApplyLocked(registry.Entry{Wall: time.Now().UnixMilli() - 2000})
		s.node.Mu.Unlock()
		if page := s.read(boxOfA + "/messages"); offsets(page) != "1 2 3" || page.Messages[1].ExpiresInMS != 1000 {
			t.Errorf("a current node whose wall clock is ahead delivered %+v", page)
		}
		s.node.becomes(api.Status{Leader: "n2", Staleness: 3 * time.Second, StalenessKnown: true})
		if page := s.read(boxOfA + "/messages"); offsets(page) != "1" || page.Messages[0].ExpiresInMS != 58_000 || page.Gap != nil {
			t.Errorf("a stale node delivered %+v", page)
		}
	})
}
