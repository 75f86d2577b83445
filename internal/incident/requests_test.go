package incident_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

var lockAtHost = regexp.MustCompile(`@(\w+)`)

// perRequest expands each LOCK@HOST of a script to the id of a contender for a per-request lock.
func perRequest(script string) string {
	return lockAtHost.ReplaceAllString(script, ":req@${1}-0123456789")
}

// manyIDs returns n ids for a script, from a format with one number.
func manyIDs(format string, n int) string {
	var ids []string
	for i := range n {
		ids = append(ids, fmt.Sprintf(format, i))
	}
	return strings.Join(ids, " ")
}

func TestPerRequestLocks(t *testing.T) {
	for name, script := range map[string]string{
		"a killed process gives one warning, which ends by itself": `
			contend a@web b@web c@web; 1m; kill a@web; 3s; kill b@web c@web; 8s; news:
			5s; news: a@web died; open: lock client on web died 0/0
			4m; news:; 1m; news: lock client on web recovered; open:; paged:`,
		"a release is quiet":    `contend a@web; leave a@web; 1h; news:; ended:`,
		"each host has its own": `contend a@web b@db; kill a@web; 1s; kill b@db; 1m; news: b@db died, a@web died`,
		"a waiter counts, and the holder is not blamed": `
			contend a:boss a@web; kill a@web; 1m; open: lock client on web died 0/0`,
		"further failures only prolong the warning": `
			contend a@web b@web c@web; fail a@web; 4m; news: a@web died; evict b@web; 4m; fail c@web; 4m; news:; 2m; open:; paged:`,
		"a later death is news again": `
			contend a@web b@web; kill a@web; 6m; news: a@web died, lock client on web recovered; kill b@web; 1m; news: b@web died`,
		"a dismissal covers the rest of the process": `
			contend a@web b@web; kill a@web; 8s; kill b@web; 8s; dismiss; 1m; open:`,
		"a contender without the option keeps its incident": `
			contend a:boss a@web; 1m; kill a:boss a@web; 1h; open: lock a died 0/1`,
		"an expected lock pages": `
			contend a@web; expect lock a; 1m; news:; kill a@web; 1m; open: lock a died 0/1; paged: lock a`,
		"a failed check opens nothing": `contend a@web; critical a@web; 1h; open:`,
		"a silence of the machine leaves nothing to report": `
			contend a@Web; silence machine web 1m; kill a@Web; 1h; news:; open:`,
		"a silence covers a machine whose name the id has cut": `
			contend a@worker_0123456789_east; silence machine orders_worker_0123456789_east.example.com 1m; kill a@worker_0123456789_east; 1h; news:`,
		"a silence of one lock hides no other": `
			contend a@web b@web; silence any a 1h; fail a@web; 1m; news:; fail b@web; 1s; news: b@web died`,
	} {
		t.Run(name, func(t *testing.T) { run(t, perRequest(script)) })
	}
}

func TestLongLeaseOfAKilledProcessGivesNoSecondWarning(t *testing.T) {
	p, slow := newPlayer(t, perRequest("contend a@web")), perRequest("b@web")
	p.Grant(slow, &registry.Contend{Grant: registry.Grant{NS: ns, ID: slow, TTL: 20 * minute}, Limit: 1})
	p.playAll(perRequest("kill a@web b@web; 10m; news: a@web died, lock client on web recovered"))
	p.FailOver()
	p.playAll("1h; news:")
}

func TestManyKilledHostsShareAWarningAndCrowdOutNoLock(t *testing.T) {
	ids := perRequest(manyIDs("o%[1]d@host%[1]d", 100))
	p := newPlayer(t, "contend cron:a "+ids+"; kill "+ids+"; 1m; fail cron:a; 1s")
	var summaries string
	for _, in := range p.Snapshot().Open {
		summaries += in.Summary() + "\n"
	}
	if strings.Count(summaries, "\n") != 22 || !strings.Contains(summaries, "lock clients on other hosts abandoned 80 requests") {
		t.Errorf("want 20 hosts, the other 80, and cron:\n%s", summaries)
	}
	p.playAll("5m; open: lock cron died 0/1")
}

func TestAbandonedRequestsAreCountedFromEndRecords(t *testing.T) {
	ids := perRequest(manyIDs("o%d@web", 60))
	p := &player{World: incidenttest.NewWorld(t, registry.Retention{History: history.Limits{EventMax: 10}})}
	p.playAll("contend " + ids + "; kill " + ids)
	p.Pass(minute)
	p.FailOver()
	if open := p.Snapshot().Open; len(open) != 1 || !strings.Contains(open[0].Summary(), "abandoned 60 requests") {
		t.Errorf("the open incidents are %+v", open)
	}
}

func TestAbandonedRequestsSendTwoMessagesAndNoPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ids := perRequest(manyIDs("o%d@web", 60))
		p := newPlayer(t, "contend "+ids)
		chat, pager := incidenttest.NewInbox(p.World), incidenttest.NewInbox(p.World)
		chat.Filter = notify.Filter{Kinds: []string{wire.SubjectLock}}
		pager.Receiver, pager.Filter = "pager", notify.Filter{Critical: true}

		p.playAll("kill " + ids)
		for range 100 {
			chat.Deliver(p.Snapshot())
			pager.Deliver(p.Snapshot())
			p.Pass(5 * second)
		}
		if len(chat.Texts) != 2 || len(pager.Texts) != 0 ||
			!strings.Contains(chat.Texts[0], "lock client on web abandoned 60 requests: they held or waited for locks such as o0") ||
			!strings.Contains(chat.Texts[1], "lock client on web stopped abandoning requests after 5m") {
			t.Errorf("the chat got %q, and the pager %q", chat.Texts, pager.Texts)
		}
	})
}
