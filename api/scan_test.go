package api_test

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/mail"
)

var tokensOptional = api.Config{Access: api.AccessConfig{Mode: api.AccessOptional}}

func (n *node) grantFor(ns, id string, ttlMS uint32) uint64 {
	return n.do(&registry.Grant{NS: ns, ID: id, TTL: ttlMS}).Lease.Epoch
}

func (n *node) sendTo(ns, id string) (message mail.MessageID) {
	rand.Read(message[:])
	n.do(&registry.Send{NS: ns, ID: id, Message: message, TTL: 3_600_000, Body: mail.Body{Data: []byte("1")}})
	return message
}

func (n *node) holdLeases(epochs ...uint64) {
	hold := &registry.Hold{Term: 1, NS: "default", Reason: "many", MaxMS: 60_000}
	for _, epoch := range epochs {
		hold.Expirations = append(hold.Expirations, expiry.Expiration{Epoch: epoch})
	}
	n.do(hold)
}

func (c *client) listSilent(query string) wire.SilentLeases {
	c.t.Helper()
	return into[wire.SilentLeases](c.do("GET", "/v1/silent"+query, "").is(200))
}

func TestSilentListsLeasesPastHalfTheirTTL(t *testing.T) {
	testGuarded(t, tokensOptional, func(t *testing.T, g *guardedServer) {
		n := g.node
		n.advance(time.Second)
		quiet, renewed := n.grantFor("default", "quiet", 10_000), n.grantFor("default", "renewed", 10_000)
		n.grantFor("default", "long", 60_000)
		n.grantFor("other", "foreign", 10_000)
		n.holdLeases(n.grantFor("default", "held", 10_000))
		n.advance(5 * time.Second)
		if got := g.listSilent(""); got.Total != 0 {
			t.Errorf("at half the TTL: %+v", got)
		}
		g.beat("renewed", renewed, 1).is(200)
		n.advance(time.Second)
		time.Sleep(time.Second)
		for _, left := range []int64{4000, 3500} {
			want := []wire.SilentLease{{ID: "quiet", Epoch: quiet, TTLMS: 10_000, ExpiresInMS: left}}
			if got := g.listSilent(""); got.Total != 1 || !slices.Equal(got.Silent, want) {
				t.Errorf("got %+v, want %+v", got, want)
			}
			time.Sleep(500 * time.Millisecond)
		}
		g.beat("quiet", quiet, 1).is(200)
		if got := g.listSilent(""); got.Total != 0 {
			t.Errorf("after a renewal: %+v", got)
		}
	})
}

func TestNoRequestShortensThePauseAfterAScan(t *testing.T) {
	testGuarded(t, tokensOptional, func(t *testing.T, g *guardedServer) {
		g.listSilent("")
		for _, query := range []string{fmt.Sprint("min_revision=", g.node.Revision()+1), "consistency=leader", "max_stale_ms=50"} {
			scanned, revision := time.Now(), fmt.Sprint(g.node.Revision())
			g.node.grantFor("default", "a", 10_000)
			time.Sleep(100 * time.Millisecond)
			shared := g.do("GET", "/v1/silent?ns=other", "").is(200)
			if into[wire.SilentLeases](shared).AgeMS != 100 || shared.Header.Get(wire.HeaderRevision) != revision {
				t.Errorf("want the list of revision %s: %s %v", revision, shared.body, shared.Header)
			}
			if got := g.listSilent("?" + query); got.AgeMS != 0 || time.Since(scanned) != time.Second {
				t.Errorf("%s: %+v after %v", query, got, time.Since(scanned))
			}
		}
	})
}

func TestLargeScansAreCounted(t *testing.T) {
	const count = 7000
	n, c := newServer(t)
	for i := range count {
		n.grantFor("default", fmt.Sprint("w", i), 1000)
		n.sendTo("default", fmt.Sprint("w", i))
	}
	n.advance(800 * time.Millisecond)
	if got := c.listSilent(""); got.Total != count || len(got.Silent) != wire.MaxLimit {
		t.Errorf("%d of %d silent leases", len(got.Silent), got.Total)
	}
	if got := into[wire.MailboxesPage](c.do("GET", "/v1/mailboxes", "").is(200)); got.Totals.Pending != count || len(got.Mailboxes) != wire.DefaultLimit {
		t.Errorf("%d mailboxes of %+v", len(got.Mailboxes), got.Totals)
	}
}

func TestMailboxesHaveTheStateOfTheirLease(t *testing.T) {
	testGuarded(t, tokensOptional, func(t *testing.T, g *guardedServer) {
		for _, id := range []string{"a", "b", "c"} {
			g.node.sendTo("default", id)
		}
		g.node.grantFor("default", "a", 60_000)
		g.node.grantFor("default", "b", 60_000)
		g.node.grantFor("other", "c", 60_000)
		g.node.do(&registry.Evict{NS: "default", ID: "b"})
		var got []string
		for _, b := range into[wire.MailboxesPage](g.do("GET", "/v1/mailboxes", "").is(200)).Mailboxes {
			got = append(got, b.LeaseState)
		}
		if want := []string{"alive", "evicted", ""}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestMailboxesHaveOnlyTheIDsOfTheToken(t *testing.T) {
	testGuarded(t, tokensOptional, func(t *testing.T, g *guardedServer) {
		n := g.node
		n.sendTo("other", "web-9")
		n.do(&registry.Ack{NS: "default", ID: "read", Messages: []mail.MessageID{n.sendTo("default", "read")}})
		poison := n.sendTo("default", "db-1")
		n.do(&registry.Nack{NS: "default", ID: "db-1", Messages: []mail.MessageID{poison}, GiveUp: true})
		for _, id := range []string{"web-2", "web", "web-10", "web-1", "web-2"} {
			n.sendTo("default", id)
			n.pass(time.Second)
		}
		for _, tt := range []struct{ patterns, query, want string }{
			{"", "", "db-1 web web-1 web-10 web-2 {5 5 1}"},
			{"", "order=oldest", "web-2 web {5 5 1}"},
			{"", "ns=empty", "{0 0 0}"},
			{"web-*", "", "web-1 web-10 web-2 {3 4 0}"},
			{"web-1", "", "web-1 {1 1 0}"},
			{"web-1* web-10 db-1 web-1", "", "db-1 web-1 web-10 {3 2 1}"},
			{"web-1* db-1", "order=oldest", "web-10 web-1 {3 2 1}"},
			{"a* we x", "", "{0 0 0}"},
		} {
			token := showing(g.addRole(wire.RoleOperator, strings.Fields(tt.patterns)...))
			var got string
			var page wire.MailboxesPage
			for more := true; more; more = page.NextCursor != "" {
				path := "/v1/mailboxes?limit=2&" + tt.query
				if page.NextCursor != "" {
					path += "&cursor=" + page.NextCursor
				}
				page = into[wire.MailboxesPage](g.do("GET", path, "", token).is(200))
				for _, b := range page.Mailboxes {
					got += b.ID + " "
					one := into[wire.Mailbox](g.do("GET", "/v1/mailboxes/"+b.ID, "", token).is(200))
					if b.Pending != one.Pending || b.Dead != one.Dead || b.OldestAgeMS != one.OldestAgeMS {
						t.Errorf("listed as %+v, alone %+v", b, one)
					}
				}
			}
			if got += fmt.Sprint(page.Totals); got != tt.want {
				t.Errorf("%q %q: got %s, want %s", tt.patterns, tt.query, got, tt.want)
			}
		}
		g.do("GET", "/v1/mailboxes?order=size", "").invalid("order")
		first := into[wire.MailboxesPage](g.do("GET", "/v1/mailboxes?limit=1", "").is(200))
		g.do("GET", "/v1/mailboxes?order=oldest&cursor="+first.NextCursor, "").invalid("cursor")
	})
}
