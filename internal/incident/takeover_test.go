package incident_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// leadingPlayer plays scripts on a replica that serves as the leader, and whose lease clock runs. Registering a live id
// is a takeover. It has these further steps:
//
//	late-beat web-1   the holder that was replaced last sends a heartbeat; also late-leave and late-patch
//	continue web-1    the present holder registers again
//	move web-1 api    a new holder registers the id in another service
//	election          the cluster elects this node again, which rebuilds its engine
//	stall 5s          the leader's process does not run
//	hold web-2        protection holds a lease; renew web-2 ends that
//	rebuild           the leader rebuilds its engine, but stays the leader
type leadingPlayer struct {
	player
	replaced map[string]uint64 // the last epoch of each id that was taken over
}

func newLeadingPlayer(t *testing.T) *leadingPlayer {
	p := &leadingPlayer{player: player{World: incidenttest.NewWorld(t, registry.Retention{})}, replaced: map[string]uint64{}}
	p.Applied = func(out *registry.Outcome) {
		for _, e := range out.Events {
			if e.Type == history.EventReplaced {
				p.replaced[e.ID] = e.EndRecord.Epoch
			}
		}
	}

	p.Replica.Expiry().Tick(0)
	p.elect()
	p.pass(time.Second)
	return p
}

func (p *leadingPlayer) elect() {
	p.Replica.Expiry().Depose()
	p.Replica.Expiry().Lead(1)
	p.MustApply(&registry.Serve{Term: 1, ClusterID: "c"})
	p.FailOver()
}

// pass lets time pass while the leader works.
func (p *leadingPlayer) pass(d time.Duration) {
	const tick = 100 * time.Millisecond
	for range d / tick {
		p.Uptime += tick
		p.Replica.Expiry().Tick(p.Uptime)
		p.Pass(tick.Milliseconds())
		if p.Uptime%time.Second == 0 {
			p.Snapshot()
		}
	}
}

func (p *leadingPlayer) playScript(script string) {
	p.Helper()
	for _, step := range steps(script) {
		p.playStep(step)
		p.Snapshot()
	}
}

func (p *leadingPlayer) playStep(step string) {
	p.Helper()
	if d, err := time.ParseDuration(step); err == nil {
		p.pass(d)
		return
	}

	verb, rest, _ := strings.Cut(step, " ")
	id, arg, _ := strings.Cut(rest, " ")
	l, _ := p.Replica.Leases().Get(ns, id)
	switch verb {
	case "late-beat":
		p.Apply(&registry.Renew{NS: ns, Beats: registry.Beats(nil).Append(p.replaced[id], 2)})
	case "late-leave":
		p.Apply(&registry.Leave{NS: ns, ID: id, Epoch: p.replaced[id]})
	case "late-patch":
		p.Apply(&registry.Patch{NS: ns, ID: id, Epoch: p.replaced[id], State: new(lease.Draining)})
	case "continue":
		p.Grant(id, &registry.Grant{NS: ns, ID: id, TTL: p.TTL, Spec: l.Spec, Continues: l.Epoch})
	case "move":
		p.Register(id, lease.Spec{Service: arg})
	case "election":
		p.elect()
	case "rebuild":
		p.FailOver()
	case "stall":
		d, _ := time.ParseDuration(id)
		p.Uptime += d
		p.Replica.Expiry().Tick(p.Uptime)
	case "hold":
		burials := []expiry.Expiration{{Epoch: l.Epoch, Seq: l.Seq}}
		p.MustApply(&registry.Hold{Term: 1, NS: ns, Reason: "many fell silent", MaxMS: 60 * minute, Expirations: burials})
	case "renew":
		p.MustApply(&registry.Renew{NS: ns, Beats: registry.Beats(nil).Append(l.Epoch, l.Seq+1)})
	default:
		p.play(step)
	}
}

func playTakeovers(t *testing.T, stories map[string]string) {
	for name, script := range stories {
		t.Run(name, func(t *testing.T) { newLeadingPlayer(t).playScript(script) })
	}
}

func TestAKillWithAQuickRestartIsAFailure(t *testing.T) {
	playTakeovers(t, map[string]string{
		"it warns after a TTL, and is back at once": `
			server web-1; 1m; server web-1; 10s; news:
			1s; news: web-1 died; 2s; news: web-1 back, service web recovered; 1m; news:; paged:`,
		"a lone id":    `up app; 1m; up app; 1m; news: app died, app back, instance app recovered; paged:`,
		"one of three": `server web-1 web-2 web-3; 1m; server web-2; 1m; news: web-2 died, web-2 back, service web recovered`,
		"an expected id has the failure, and not its service": `
			up web-1 web-2; expect instance web-1; 1m; up web-1; 1m; news: web-1 died, web-1 back, instance web-1 recovered`,
		"a declared minimum does not page": `
			server web-1 web-2; expect service web min=2; 1m; server web-1; 2m; paged:
			news: web-1 died, web-1 back, service web recovered`,
		"nor does a rolling deploy, or its rollback": `
			server web-1 web-2 web-3; expect service web min=3; 1m;` +
			rounds(2, "server web-1; 20s; server web-2; 20s; server web-3; 20s") + `1m; paged:`,
		"it waits for the first check of the new holder": `
			server web-1; 1m; booting web-1; 20s; news:; pass web-1; 5s; news: web-1 died, web-1 back, service web recovered`,
		"a short stall only delays it": `
			up web-1; 1m; up web-1; 9s; stall 600ms; 3s; news:; 5s; news: web-1 died, web-1 back, service web recovered`,
		"a new leader does not repeat it": `
			up web-1; 1m; up web-1; 11s; news: web-1 died; election; 1m; news: web-1 back, service web recovered`,
		"nor does a rebuilt engine": `
			up web-1; 1m; up web-1; 11s; news: web-1 died; rebuild; 1m; news: web-1 back, service web recovered`,
		"a heartbeat after an election makes silence count again": `
			up web-1; 1m; election; 3s; renew web-1; up web-1; 11s; news: web-1 died`,
		"a reported kill counts once": `
			up web-1; 1m; fail web-1; up web-1; 1m; news: web-1 died, web-1 back, service web recovered`,
		"an earlier handover is no excuse": `up web-1; 1m; up web-1; late-beat web-1; 1m; up web-1; 11s; news: web-1 died`,
	})
}

func TestTakeoversThatAreNoFailure(t *testing.T) {
	playTakeovers(t, map[string]string{
		"a drain":                            `up web-1; 1m; drain web-1; up web-1; 1m; news:`,
		"a refused heartbeat":                `up web-1; 1m; up web-1; 9s; late-beat web-1; 1m; news:`,
		"a refused leave":                    `up web-1; 1m; up web-1; 1s; late-leave web-1; 1m; news:`,
		"a refused drain":                    `up web-1; 1m; up web-1; 1s; late-patch web-1; 1m; news:`,
		"a continuation":                     `up web-1; 1m; continue web-1; 1m; news:`,
		"no heartbeats":                      `unrenewed; up web-1; 5s; up web-1; 1m; news:`,
		"a device":                           `device valve-1; expect instance valve-1; 1m; device valve-1; 1m; news:`,
		"a job":                              `ping backup; 1m; up backup; 1m; news:`,
		"another service":                    `up web-1; 1m; move web-1 api; 1m; news:`,
		"batch work that has finished since": `up etl-1; 1m; up etl-1; 2s; leave etl-1; 5m; news:; paged:`,

		"an election after it":           `up web-1; 1m; up web-1; 5s; election; 1m; news:`,
		"an election before it":          `up web-1; 1m; election; 2s; up web-1; 1m; news:`,
		"an outage after it":             `up web-1; 1m; up web-1; 1s; stall 5s; 1m; news:`,
		"an outage before it":            `up web-1; 1m; stall 5s; 1s; up web-1; 1m; news:`,
		"a hold before it":               `up web-1 web-2; 1m; hold web-2; 1s; renew web-1; up web-1; 1m; news:`,
		"a short hold after it":          `up web-1 web-2; 1m; up web-1; 2s; hold web-2; 1s; renew web-2; 1m; news:`,
		"a silence that has ended since": `up web-1; 1m; silence any web 5s; up web-1; 1m; news:`,
	})
}

func TestLoopsOfTakeovers(t *testing.T) {
	playTakeovers(t, map[string]string{
		"a loop pages from its third failure on": `
			server web-1; 1m; server web-1; 20s; server web-1; 20s; server web-1; 20s; server web-1; 20s
			paged:; server web-1; paged: service web`,
		"a long TTL does not delay the page": `
			ttl 2m; server web-1; 1m; server web-1; 20s; server web-1; 20s; server web-1; 20s; server web-1; 20s
			paged:; server web-1; paged: service web`,
		"kills with steady moments between them do not page": `
			ttl 1m; server web-1; 1m; server web-1; 40s; server web-1; 40s; server web-1; 40s; server web-1; 5m; paged:`,
		"the third kill counts once": `
			up web-1; 1m; up web-1; 1m; up web-1; 1m
			news: web-1 died, web-1 back, service web recovered, web-1 died, web-1 back, service web recovered
			up web-1; 1m; news: web-1 crash_loop; open: service web crash_loop 1/1 flapping`,
		"handovers are no loop": `
			up web-1; 1m; up web-1; late-beat web-1; 1m; up web-1; late-leave web-1; 1m; up web-1; late-beat web-1; 1m
			up web-1; late-beat web-1; 1m; news:`,
		"nor for a new leader": `
			up web-1; up web-1; late-beat web-1; 5s; up web-1; late-beat web-1; 5s; up web-1; late-beat web-1; election; 1m; news:`,
		"continuations are no loop": `up web-1; 1m; continue web-1; 5s; continue web-1; 5s; continue web-1; 1m; news:`,
		"a handover does not hide a loop": `
			unrenewed; up web-1; up web-1; 1s; up web-1; 1s; continue web-1; 1s; news:; up web-1; news: web-1 crash_loop`,
	})
}

func TestAKillNamesTheOldHolder(t *testing.T) {
	p := newLeadingPlayer(t)
	onHost := func(host string) lease.Spec {
		return lease.Spec{Service: "web", Meta: []lease.Pair{{Key: hostname.MetaKey, Value: host}}}
	}
	p.Register("web-1", onHost("old"))
	p.playScript("1m")
	p.Register("web-1", onHost("new"))
	p.playScript("11s; open: service web died 1/1")

	got := p.Snapshot().Open[0].Failures[0].Text
	want := "web-1 (web, on old) was killed, and has restarted at 2026-11-18 11:07:41 UTC"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
