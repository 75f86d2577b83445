package node

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// mailNews is long enough for a scan of the mail, and for the message that follows.
const mailNews = 15 * time.Second

func TestFailingMailWarnsAfterAMinute(t *testing.T) {
	runMailScene(t, func(s *mailScene) {
		s.register("billing-1", wire.Registration{Service: "billing"})
		id := s.fail("billing-1", 0)
		s.send("billing-1", 0)
		s.expect(55 * time.Second)

		s.expect(5*time.Second+mailNews, "rollcall warning: mail for billing-1 keeps failing")
		s.expectSummary(`mail for billing-1 keeps failing: 1 failed message in mailbox billing-1 for over a minute, with 1 held back; ` +
			`the oldest is from shop, and failed with "no database" (rollcall mailbox list billing-1)`)

		s.send("billing-1", 0) // a changing count is no news
		s.expect(10 * time.Minute)
		s.expectPosts("critical", 0)

		var things wire.Things
		s.call("GET", wire.PathThings+"?trouble=true", nil).decodeInto(s.t, &things)
		if v := things.Verdict; v.Level != wire.SeverityWarning || v.Headline != "Mail for billing-1 keeps failing" {
			s.t.Errorf("got the verdict %+v, want a warning about the mail", v)
		}

		var service wire.Description
		s.call("GET", wire.PathDescribe+"?kind=service&name=billing", nil).decodeInto(s.t, &service)
		if service.State != "up" || service.History.Count != 0 || len(service.Incidents) != 1 {
			s.t.Errorf("got the service %+v with %+v, want it up, with the incident and without an outage", service, service.History)
		}

		s.ack("billing-1", id)
		s.expect(mailNews, "mail for billing-1 is no longer in trouble")
	}, [2]string{"severity", "critical"})
}

func TestMailThatDiesAfterFailingWarnsAgain(t *testing.T) {
	runMailScene(t, func(s *mailScene) {
		s.ns = "shop"
		const title = "rollcall shop warning: mail for billing "

		first := s.giveUp("billing")
		s.expect(mailNews, title+"has dead letters")
		s.expectSummary(`mail for billing has dead letters: 1 dead letter in mailbox billing; the latest is from shop, ` +
			`and failed with "no such invoice" (rollcall mailbox dead billing --ns shop, ` +
			`then rollcall mailbox requeue billing --all --ns shop or rollcall mailbox discard billing --all --ns shop)`)

		second := s.giveUp("billing")
		s.expect(mailNews)

		third := s.fail("billing", 5*time.Minute)
		s.expect(time.Minute+mailNews, title+"keeps failing and has dead letters")
		s.expect(5*time.Minute, title+"has dead letters")

		for _, id := range []string{first, second, third} {
			s.requeue("billing", id)
		}
		s.expect(mailNews, "rollcall shop: mail for billing is no longer in trouble")
	})
}

func TestDismissalOfMailLastsUntilANewFault(t *testing.T) {
	runMailScene(t, func(s *mailScene) {
		s.giveUp("worker-1")
		s.fail("worker-2", 0)
		s.expect(2*time.Minute, "rollcall warning: mail for worker has dead letters", "rollcall warning: mail for worker keeps failing and has dead letters")

		s.dismiss()
		s.expect(10*time.Minute, "mail for worker was dismissed")

		id := s.giveUp("worker-3")
		s.expect(mailNews, "rollcall warning: mail for worker-3 has dead letters")

		s.requeue("worker-3", id) // the dismissed faults keep nothing open
		s.expect(10*time.Minute, "mail for worker-3 is no longer in trouble")

		s.giveUp("worker-1")
		s.expect(mailNews, "rollcall warning: mail for worker-1 has dead letters")
	})
}

func TestFlappingReaderSendsFewMessages(t *testing.T) {
	runMailScene(t, func(s *mailScene) {
		for range 12 {
			id := s.fail("billing", 0)
			sleep(90 * time.Second)
			s.ack("billing", id)
			sleep(30 * time.Second)
		}

		const begins, ends = "rollcall warning: mail for billing keeps failing", "mail for billing is no longer in trouble"
		s.expect(0, begins, ends, begins, ends, begins)
		s.expect(11*time.Minute, ends)
	})
}

func TestFailingFleetIsOneMessage(t *testing.T) {
	for fleet, service := range map[string]string{"valve": "", "valves": "valves"} {
		t.Run(fleet, func(t *testing.T) {
			runMailScene(t, func(s *mailScene) {
				var valves []string
				for i := range 500 {
					id := fmt.Sprintf("valve-%03d", i)
					valves = append(valves, id)
					s.register(id, wire.Registration{Owner: id, Service: service})
					s.fail(id, 0)
					sleep(600 * time.Millisecond)
				}
				s.expect(2*time.Minute, "rollcall warning: mail for "+fleet+" keeps failing")
				s.expectPosts("valve-499", 1)
				s.expectPosts("valves", min(1, len(service)))

				in := s.onlyIncident()
				s.expectSummary("mail for " + fleet + " keeps failing: 500 failed messages in mailboxes valve-000, valve-001, valve-002 " +
					`and 497 more for over a minute; the oldest is from shop, and failed with "no database" ` +
					fmt.Sprintf("(rollcall mailbox list valve-000). The incident lists the mailboxes (rollcall incidents %d)", in.ID))

				var listed []string
				for _, b := range in.Mailboxes {
					listed = append(listed, b.ID)
				}
				if !slices.Equal(listed, valves) {
					s.t.Errorf("got the mailboxes %q, want all 500 valves", listed)
				}
				if got := s.openIncidents("subject=valve-250"); len(got) != 1 {
					s.t.Errorf("got %d incidents of valve-250, want 1", len(got))
				}

				s.fail("billing", 0)
				s.expect(2*time.Minute, "rollcall warning: mail for billing keeps failing")
				s.expectPosts("valve-499", 0)
			}, [2]string{"id", "valve-499"}, [2]string{"service", "valves"})
		})
	}
}

func TestExpiredCommandsOfAFleetAreOneMessage(t *testing.T) {
	if !testenv.Full() {
		t.Skip("a virtual day of a node takes half a minute; set FULL=1")
	}

	runMailScene(t, func(s *mailScene) {
		command := wire.NewMessage{From: "control", Body: json.RawMessage("1")}
		leave := func(id string, g wire.Grant) {
			s.call("DELETE", fmt.Sprint("/v1/leases/", id, "?epoch=", g.Epoch), nil)
		}

		for i := range 500 {
			id := fmt.Sprintf("valve-%03d", i)
			leave(id, s.register(id, wire.Registration{Owner: id}))
			s.call("POST", wire.PathOwners+"/"+id+"/messages", command)
			sleep(600 * time.Millisecond)
		}

		// Neither a chosen TTL nor a person's mail is trouble.
		s.send("billing", time.Hour)
		leave("tab-1", s.register("tab-1", wire.Registration{Owner: "ann"}))
		s.call("POST", wire.PathOwners+"/ann/messages", command)

		s.expect(23 * time.Hour)
		s.expect(time.Hour+time.Minute, "rollcall warning: mail for valve has expired unread")
		s.expectSummary("mail for valve has expired unread: 500 expired messages for mailboxes valve-000, valve-001, valve-002 and 497 more; " +
			"the latest was from control, and nobody acknowledged it within the default TTL (rollcall why valve-499). " +
			fmt.Sprintf("The incident lists the mailboxes (rollcall incidents %d)", s.onlyIncident().ID))
	})
}

func TestMailOfPeopleAndRoomsRaisesNoIncident(t *testing.T) {
	runMailScene(t, func(s *mailScene) {
		s.register("tab-1", wire.Registration{Owner: "ann", Service: "lobby"})
		s.giveUp("tab-1")
		s.fail("tab-1", 0)

		var page wire.MessagesPage
		s.register("tab-2", wire.Registration{Owner: "bob", Service: "lobby"})
		s.call("POST", "/v1/services/lobby/messages", wire.NewMessage{Body: json.RawMessage("1")})
		s.call("GET", "/v1/mailboxes/tab-2/messages", nil).decodeInto(s.t, &page)
		s.call("POST", "/v1/mailboxes/tab-2/nack", wire.Nack{IDs: []string{page.Messages[0].ID}, GiveUp: true})

		s.expect(5 * time.Minute)
	})
}

func TestSilencesCoverMail(t *testing.T) {
	runMailScene(t, func(s *mailScene) {
		silence := func(match, name string) {
			s.call("POST", wire.PathSilences, wire.NewSilence{Match: match, Name: name, ForMS: time.Hour.Milliseconds()})
		}

		s.register("billing-1", wire.Registration{Service: "billing"})
		s.register("export", wire.Registration{Tags: []string{"batch"}})
		silence(wire.MatchService, "billing")
		silence(wire.MatchTag, "batch")
		silence(wire.MatchAny, "pump")
		silence(wire.MatchID, "valve-1")
		for _, id := range []string{"billing-1", "export", "pump-1", "pump-2", "valve-1"} {
			s.giveUp(id)
		}
		s.expect(time.Minute)

		s.giveUp("valve-2")
		s.expect(time.Minute, "rollcall warning: mail for valve has dead letters")
		s.expectPosts("valve-1", 0)

		s.expect(time.Hour, "rollcall warning: mail for export, pump and billing-1 has dead letters")
		s.expectPosts("valve-1", 1)
	}, [2]string{"id", "valve-1"})
}

func TestIncidentsAboutMailAreBounded(t *testing.T) {
	runMailScene(t, func(s *mailScene) {
		for i := range 100 {
			s.giveUp(fmt.Sprintf("program-%c%c", 'a'+i/10, 'a'+i%10))
		}
		sleep(time.Minute)

		open := s.openIncidents("state=open")
		shared := s.openIncidents("subject=program-jj")
		if len(open) != 51 || len(shared) != 1 || shared[0].Subject.Name != "various ids" {
			s.t.Errorf("got %d incidents, and for the last mailbox %+v; want 51, and a shared one", len(open), shared)
		}
	})
}

func TestIncidentPagesThroughAFleetThatItCannotStore(t *testing.T) {
	runMailScene(t, func(s *mailScene) {
		const size = 1100
		for i := range size {
			s.giveUp(fmt.Sprintf("valve-%04d", i))
		}
		sleep(mailNews)

		first := s.onlyIncident()
		var second wire.Incident
		s.call("GET", fmt.Sprint(wire.PathIncidents, "/", first.ID, "?offset=", len(first.Mailboxes)), nil).decodeInto(s.t, &second)

		all := slices.Concat(first.Mailboxes, second.Mailboxes)
		if len(all) != size || all[size-1].ID != "valve-1099" || first.UnlistedMailboxes != 100 || second.UnlistedMailboxes != 0 {
			s.t.Errorf("got pages of %d and %d mailboxes, before %d and %d more; want 1000 and 100, before 100 and 0",
				len(first.Mailboxes), len(second.Mailboxes), first.UnlistedMailboxes, second.UnlistedMailboxes)
		}
	})
}

func TestNewLeaderContinuesIncidentsAboutMail(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := &mailScene{postbox: newPostbox(c, "webhook", "alertmanager"), ns: wire.DefaultNS}
		s.start(3, "n1", "n2", "n3")
		c.awaitReady()

		s.giveUp("export")
		s.expect(mailNews, "rollcall warning: mail for export has dead letters")
		s.dismiss()
		id := s.fail("billing", 0)
		s.expect(time.Minute+mailNews, "mail for export was dismissed", "rollcall warning: mail for billing keeps failing")
		before := s.onlyIncident()

		for range 2 {
			leader := c.awaitLeader()
			c.killNode(leader)
			s.expect(10 * time.Second)
			s.start(3, leader.name)
			c.awaitReady()
			s.expect(time.Minute)
		}

		if after := s.onlyIncident(); after.ID != before.ID || after.Summary != before.Summary {
			c.t.Errorf("got the incident %+v, want still %+v", after, before)
		}
		const labels = `{"alertname":"RollcallMailInTrouble","id":"billing","namespace":"default","severity":"warning"}`
		if posts := s.take("alertmanager"); !strings.Contains(posts[len(posts)-1], labels) {
			c.t.Errorf("Alertmanager got %s, want %s", posts[len(posts)-1], labels)
		}

		s.ack("billing", id)
		s.expect(mailNews, "mail for billing is no longer in trouble")
	})
}

func TestOnlyTokensThatMayCountMailReadItsIncidentsInFull(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		s := c.startSecuredNodes(1)
		sender := s.createToken(wire.NewToken{Role: wire.RoleService, Name: "checkout"})

		var sent wire.Sent
		s.admin.send(sender.Token, "POST /v1/mailboxes/billing/messages?ns=shop", `{"body":1}`).decodeInto(c.t, &sent)
		s.mustAdmin("POST /v1/mailboxes/billing/nack?ns=shop", `{"ids":["`+sent.ID+`"],"reason":"card 4242","give_up":true}`, nil)
		sleep(mailNews)

		for _, tt := range []struct {
			token wire.NewToken
			reads bool
		}{
			{wire.NewToken{Role: wire.RoleOperator}, true},
			{wire.NewToken{Role: wire.RoleService, IDs: []string{"billing"}}, true},
			{wire.NewToken{Role: wire.RoleService, IDs: []string{"web"}}, false},
			{wire.NewToken{Role: wire.RoleReader}, false},
		} {
			token := s.createToken(tt.token)
			for _, path := range []string{wire.PathIncidents + "?", wire.PathThings + "?trouble=true&", wire.PathDescribe + "?kind=mail&name=billing&"} {
				body := string(s.admin.send(token.Token, "GET "+path+"ns=shop", "").body)
				hasReason, hasSender := strings.Contains(body, "card 4242"), strings.Contains(body, "from token checkout")
				if hasReason != tt.reads || hasSender != tt.reads || !strings.Contains(body, `"name":"billing"`) {
					c.t.Errorf("%+v, %s: got %s, want the incident, and its details only if %t", tt.token, path, body, tt.reads)
				}
			}
		}
	})
}
