package api_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

func TestWaitingListsHeldMessagesInPages(t *testing.T) {
	_, c := newServer(t)
	failed := c.mail("a", `{"body":1}`).ID
	c.mail("a", `{"body":2}`)
	c.mail("a", `{"body":3}`)
	c.do("POST", boxOfA+"/nack", `{"ids":["`+failed+`"],"reason":"stuck"}`).is(200)

	first := into[wire.WaitingPage](c.do("GET", boxOfA+"/waiting?limit=2", "").is(200))
	last := into[wire.WaitingPage](c.do("GET", boxOfA+"/waiting?limit=2&cursor="+first.NextCursor, "").is(200))

	var got []string
	for _, m := range slices.Concat(first.Messages, last.Messages) {
		got = append(got, fmt.Sprintf("%s %d %q %t", m.Body, m.Attempts, m.Reason, m.Blocking))
	}
	if want := []string{`1 1 "stuck" true`, `2 0 "" false`, `3 0 "" false`}; !slices.Equal(got, want) || last.NextCursor != "" {
		t.Errorf("got %q and the cursor %q, want %q and none", got, last.NextCursor, want)
	}

	c.do("GET", "/v1/owners/a/messages?cursor="+first.NextCursor, "").invalid("cursor")
}

func TestListsOfMailChangeTheirETagButNotTheirLength(t *testing.T) {
	n, c := newServer(t)
	nack := func(id, more string) { c.do("POST", boxOfA+"/nack", `{"ids":["`+id+`"]`+more+`}`).is(200) }
	expectChange := func(path string, change func()) {
		t.Helper()
		known := header("If-None-Match", c.do("GET", path, "").is(200).Header.Get("Etag"))
		n.pass(time.Second)
		c.do("GET", path, "", known).is(304)

		change()
		if got := len(into[wire.WaitingPage](c.do("GET", path, "", known).is(200)).Messages); got != 1 {
			t.Errorf("%s: got %d messages, want 1", path, got)
		}
	}

	id := c.mail("a", `{"body":1}`).ID
	expectChange(boxOfA+"/waiting", func() { nack(id, "") })
	expectChange(boxOfA+"/waiting", func() { nack(id, `,"reason":"another"`) })
	expectChange(boxOfA+"/waiting", func() {
		nack(id, `,"give_up":true`)
		c.mail("a", `{"body":2}`)
	})
	expectChange(boxOfA+"/dead", func() {
		c.do("POST", boxOfA+"/dead/"+id+"/requeue", "").is(201)
		nack(id, "")
		nack(id, "")
		nack(id, `,"give_up":true`) // with as many attempts as before
	})

	const toAnn = "/v1/owners/ann/messages"
	c.do("POST", toAnn, `{"id":"`+firstUUID+`","body":1}`).is(201)
	expectChange(toAnn, func() {
		c.do("DELETE", toAnn+"/"+firstUUID, "").is(200)
		c.do("POST", toAnn, `{"body":2}`).is(201)
	})
}

func TestDiscardDeletesOnlyDeadLetters(t *testing.T) {
	testGuarded(t, api.Config{}, func(t *testing.T, g *guardedServer) {
		admin := showing(g.first)
		const both = `{"ids":["` + firstUUID + `","` + secondUUID + `"]}`
		g.do("POST", boxOfA+"/discard", both, admin).refuses(wire.CodeMessageNotFound)

		g.do("POST", boxOfA+"/messages", `{"id":"`+firstUUID+`","body":1}`, admin).is(201)
		g.do("POST", boxOfA+"/messages", `{"id":"`+secondUUID+`","body":2}`, admin).is(201)
		g.do("POST", boxOfA+"/nack", `{"ids":["`+firstUUID+`"],"give_up":true}`, admin).is(200)

		for _, want := range []int{1, 0} {
			if got := into[wire.Discarded](g.do("POST", boxOfA+"/discard", both, admin).is(200)).Discarded; got != want {
				t.Errorf("got %d discarded, want %d", got, want)
			}
		}
		if got := into[wire.Mailbox](g.do("GET", boxOfA, "", admin).is(200)); got.Pending != 1 || got.Dead != 0 {
			t.Errorf("got %+v, want 1 pending message and no dead letter", got)
		}

		lines := g.auditLines("action", "mail_discard")
		if len(lines) != 3 || lines[1]["subject"] != "mailbox=a" || fmt.Sprint(lines[1]["deleted"]) != "1" {
			t.Errorf("got the audit records %v, want 3, of which the second has deleted 1 of mailbox=a", lines)
		}
	})
}

func TestDiscardChecksItsIDs(t *testing.T) {
	_, c := newServer(t)
	tooMany := strings.Repeat(`"`+firstUUID+`",`, wire.MaxMessageIDs) + `"` + secondUUID + `"`

	for _, body := range []string{`{}`, `{"ids":[]}`, `{"ids":["x"]}`, `{"ids":[` + tooMany + `]}`} {
		c.do("POST", boxOfA+"/discard", body).invalid("ids")
	}
}

func TestDiscardNeedsItsRulesLevel(t *testing.T) {
	c := newServerBelowReliableMail(t)
	problem := c.do("POST", boxOfA+"/discard", `{"ids":["`+firstUUID+`"]}`).refuses(wire.CodeInvalidRequest)
	if problem.Subcode != wire.SubcodeRulesLevel {
		t.Errorf("got the subcode %q, want %q", problem.Subcode, wire.SubcodeRulesLevel)
	}
}
