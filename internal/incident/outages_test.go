package incident_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/tables"
)

func TestOutages(t *testing.T) {
	const restart = "fail web-1; 3s; up web-1; 20s; "
	for name, script := range map[string]string{
		"a death beside others is a warning": `up web-1 web-2; 1m; fail web-1; 1h; news: web-1 died; paged:`,
		"the last death pages after the grace, and is no news to others": `
			up web-1; 1m; fail web-1; 29s; news: web-1 died; paged:; 2s; paged: service web; news:
			up web-1; 29s; news: web-1 back; paged:; 2s; paged: service web recovered`,
		"the outage ends before the incident": `
			up web-1 web-2; 1m; fail web-1 web-2; 1m; paged: service web
			up web-1; 31s; paged: service web recovered; open: service web died 1/2`,
		"a machine and a lone instance":   `agent db1; up app; 1m; kill agent:db1; fail app; 41s; paged: machine db1, instance app`,
		"a job has no further grace":      `ping-fail backup; 1s; paged: job backup`,
		"unless its failure is tolerated": `expect job backup tolerate=1; ping-fail backup; 1m; paged:; ping-fail backup; 1s; paged: job backup`,
		"only an expected lock is missed": `
			contend a:1 b:1; expect lock b; 1m; fail a:1 b:1; 1m; paged: lock b
			withdraw lock b; 1s; paged: lock b withdrawn`,
		"a check that never passes has one grace": `1m; starting web-1; 29s; paged:; 2s; paged: service web`,
		"a dismissal ends the outage":             `up app; fail app; 1m; paged: instance app; dismiss; 1s; paged: instance app dismissed`,

		"an aborted deploy ends nothing": `
			server web-1; 1m; fail web-1; 1m; paged: service web
			server web-2; 2s; leave web-2; 20s; news: web-1 died; paged:; 1h; open: service web died 0/1`,
		"nor does one under the same id": `
			server web-1; 1m; fail web-1; 1m; server web-1; 2s; news: web-1 died, web-1 back; paged: service web
			leave web-1; 29s; news:; 2s; news: service web died; 1h; paged:; open: service web died 0/1`,
		"nor a worker that is drained":                 `up web-1; 1m; fail web-1; 1m; up web-2; 2s; drain web-2; leave web-2; 1h; open: service web died 0/1`,
		"nor a run beside a failed check":              `up web-1; 1m; critical web-1; 5s; up web-2; 2s; leave web-2; 31s; paged: service web`,
		"a later stop is another incident":             `server web-1; 1m; fail web-1; 1m; server web-1; 32s; leave web-1; 1h; open: service web missing 0/1`,
		"a batch run ends beside one that is starting": `up etl-1; 1m; fail etl-1; 1m; up etl-2; starting etl-3; 5s; leave etl-2; 2s; leave etl-3; 1m; open:`,
		"a batch run in a service ends":                `up etl-1; 1m; fail etl-1; 1m; up etl-2; 2s; leave etl-2; 2s; ended: service etl finished after 1m2s`,

		"a check warns at once, whatever the grace": `
			up web-1; expect service web min=1 grace=2m; 1m; critical web-1; news: web-1 critical; 119s; paged:; 2s; paged: service web`,
		"also if it is down for 100 of every 140 s": `up web-1; expect service web min=1 grace=2m; 1m;` +
			rounds(2, "critical web-1; news: web-1 critical; 100s; pass web-1; 40s; news: web-1 back, service web recovered") + `paged:`,
		"also without a minimum":                 `up web-1; expect service web grace=2m; 1m; critical web-1; news: web-1 critical; 119s; paged:; 2s; paged: service web`,
		"a death does not begin the grace again": `up web-1; expect service web grace=2m; 1m; critical web-1; 110s; fail web-1; 9s; paged:; 2s; paged: service web`,
		"a spare in a crash loop prolongs no outage": `
			up web-1 web-2 web-3; expect service web min=2; 1m; fail web-1 web-2 web-3; 1m; paged: service web
			up web-1 web-2;` + strings.Repeat("5s; up web-3; fail web-3; ", 7) + `1s; paged: service web recovered`,
		"flapping delays no outage": `up web-1; 1m;` + strings.Repeat(restart+"1m; ", 5) + `paged:
			fail web-1; 29s; paged:; 2s; paged: service web; up web-1; 31s; paged: service web recovered
			fail web-1; 29s; paged:; 2s; paged: service web; up web-1; 301s; paged: service web recovered`,
		"a crash loop is an outage": `up web-1; 1m;` + strings.Repeat("fail web-1; 3s; up web-1; 3s; ", 5) + `paged:;` +
			strings.Repeat("fail web-1; 3s; up web-1; 3s; ", 20) + `paged: service web; 26s; paged:; 13s; paged: service web recovered`,
		"a flapping instance that stays away is told at last": `up web-1 web-2; 1m;` + strings.Repeat(restart, 3) + `
			news: web-1 died, web-1 back, service web recovered, web-1 died, web-1 back, service web recovered, web-1 died
			fail web-1; 9m; news:; 61s; news: web-1 died; paged:`,
		"a scale-down after a crash is no news": `
			up web-1 web-2 web-3 web-4; 1m; fail web-1; 1m; news: web-1 died
			leave web-2; 4m; leave web-3; 4m; news:; paged:
			leave web-4; 31s; news: service web died; paged: service web`,

		"a silence hides no other machine": `
			agent db1 db2; on db1 pg-1; on db2 pg-2; expect service pg min=1; 1m; silence machine db1 2h
			critical pg-1; 1h; leave agent:db2; 29s; news:; 2s; news: service pg critical; paged: service pg`,
		"nor one that went just before": `
			agent db1 db2; on db1 pg-1; on db2 pg-2; expect service pg min=1; 1m; silence machine db1 2h
			leave pg-2; 5s; leave pg-1; 31s; paged: service pg`,
		"nor one whose place an arrival on the silenced machine seems to take": `
			agent db1 db2; on db1 pg-1; on db2 pg-2; expect service pg min=2; 1m; silence machine db1 2h
			leave pg-1; 1m; leave pg-2; 10s; on db1 pg-3; 19s; paged:; 2s; paged: service pg`,
		"nor a crash loop": `
			up web-1 web-2; expect service web min=2; 1m; silence id web-1 2h; leave web-1; 1m;` +
			strings.Repeat("fail web-2; 25s; up web-2; 2s; ", 20) + `paged: service web`,
		"rare restarts break no silence": `
			up web-1 web-2; expect service web min=2; 1m; silence id web-1 4h; leave web-1; 1m;` +
			strings.Repeat("fail web-2; 3s; up web-2; 15m; ", 6) + `paged:`,
		"an old scale-down does not break a silence": `
			up web-1 web-2; expect service web min=1; 1m; leave web-2; 1h; silence id web-1 1h; leave web-1; 59m; paged:; 2m; paged: service web`,
		"nor does a quick restart": `
			up web-1 web-2; expect service web min=2; 1m; silence id web-1 1h; leave web-1; 5m; leave web-2; 20s; up web-2; 5m; news:; paged:`,
		"an instance that never passes is silenced": `1m; silence id web-1 1h; starting web-1; 59m; paged:; 2m; paged: service web`,
	} {
		t.Run(name, func(t *testing.T) { run(t, script) })
	}
}

// fleet starts instances of web on five machines, each with the tag eu and one of its own.
func fleet(p *player, perMachine int) (ids []string) {
	for i := range 5 * perMachine {
		machine, id := fmt.Sprint("m", i/perMachine), fmt.Sprint("web-", i)
		if i%perMachine == 0 {
			p.play("agent " + machine)
		}
		spec := p.ChildOf(machine, "web")
		spec.Tags = []string{"eu", "tag-" + id}
		p.Register(id, spec)
		ids = append(ids, id)
	}
	p.playAll(fmt.Sprintf("expect service web min=%d; 1m", len(ids)))
	return ids
}

func TestSilencesCoverMoreThanIsListed(t *testing.T) {
	const four = "silence machine m0 1h; silence machine m1 1h; silence machine m2 1h; silence machine m3 1h"
	for silences, want := range map[string]string{"silence tag eu 1h": "", four + "; silence machine m4 1h": "", four: "service web"} {
		p := newPlayer(t, "")
		ids := fleet(p, 40)
		p.playAll(silences + "; leave " + strings.Join(ids, " ") + "; 10s")
		p.FailOver()
		p.playAll("1m; paged: " + want)
	}
}

func TestFiltersSeeMoreThanIsListed(t *testing.T) {
	for script, filters := range map[string][]notify.Filter{
		"fail":  {{Machines: []string{"m4"}}, {Tags: []string{"tag-web-49"}}, {IDs: []string{"web-49"}}, {Machines: []string{"m4"}, Critical: true}},
		"leave": {{Machines: []string{"m4"}}, {Tags: []string{"eu"}, Critical: true}, {IDs: []string{"web-49"}}},
	} {
		for _, f := range append(filters, notify.Filter{Tags: []string{"us"}}) {
			synctest.Test(t, func(t *testing.T) {
				p := newPlayer(t, "")
				ids, b := fleet(p, 10), incidenttest.NewInbox(p.World)
				b.Filter = f
				p.playAll(script + " " + strings.Join(ids, " "))
				b.Listen(40)
				if heard, want := len(b.Texts) > 0, !slices.Contains(f.Tags, "us"); heard != want {
					t.Errorf("%s, %+v: %q", script, f, b.Texts)
				}
			})
		}
	}
}

func TestAFilteredReceiverThatWasPagedHearsTheEnd(t *testing.T) {
	const pair = "agent m1 m2; on m1 web-1; on m2 web-2; "
	flapped := pair + "expect service web min=2; 1m;" + strings.Repeat("fail web-2; 3s; on m2 web-2; 1m;", 3)
	onM1 := notify.Filter{Machines: []string{"m1"}, Critical: true}
	for script, f := range map[string]notify.Filter{
		pair + "expect service web min=3; 1m; leave web-2; 3s; on m2 web-2; 1m; on m2 web-3":       onM1,
		"up web-1 web-2; expect service web min=1; 1m; leave web-1; 1m; leave web-2; 1m; up web-3": {Tags: []string{"tag-web-1"}},
		pair + "expect service web min=3; 1m; failover; 10s; on m2 web-3":                          onM1,
		flapped + "fail web-2; 1m; on m2 web-2; 10s; on m2 web-3; 1s; leave web-3":                 onM1,
		"up web-1 web-2; 5s; critical web-1; fail web-2; 1m; silence service web 1h; 5s; up web-2": {Causes: []string{wire.IncidentDied}, Critical: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPlayer(t, "")
			b := incidenttest.NewInbox(p.World)
			b.Filter = f
			for _, step := range steps(script + "; 1m") {
				if d, err := time.ParseDuration(step); err == nil {
					b.Listen(int(d.Seconds()))
				} else if step == "failover" {
					p.FailOver()
				} else {
					p.play(step)
				}
			}
			if len(b.Heard) != 2 || b.Heard[1].Outcome != wire.OutcomeRecovered {
				t.Errorf("%s: %q", script, b.Texts)
			}
		})
	}
}

func TestAnOutageDoesNotNameAMachineThatItsServiceLeftLongBefore(t *testing.T) {
	p := newPlayer(t, "agent m1 m2; on m1 web-1; on m2 web-2; expect service web min=1; 1m; leave web-1; 1h; fail web-2; 1m")
	if got := p.Snapshot().Open[0].Wire().Machines; !slices.Equal(got, []string{"m2"}) {
		t.Errorf("got the machines %q", got)
	}
}

func TestAShortageHasTheTagsOfTheInstancesThatRemain(t *testing.T) {
	p := newPlayer(t, "up web-1 app; leave app; 1h; expect service web min=2; expect instance app; 1m")
	for _, in := range p.Snapshot().Open {
		if w := in.Wire(); len(w.Tags) != 1 || w.Severity != wire.SeverityCritical {
			t.Errorf("%+v", w)
		}
	}
}

func TestFailedRequestsUnderLocksLeaveCapacity(t *testing.T) {
	p := newPlayer(t, "up web-1 web-2 db-1")
	for i := range 1010 {
		p.playAll(fmt.Sprintf("contend order%d:a; fail order%[1]d:a", i))
	}
	p.playAll("1m; paged:; fail web-1 db-1; 1m; paged: service db")
	open := p.Snapshot().Open
	if len(open) != 23 || open[0].Subject.Name != "db" || !slices.ContainsFunc(open, func(in *incident.Incident) bool { return in.Service == "web" }) {
		t.Errorf("%d incidents, and the gravest is %s", len(open), open[0].Summary())
	}
}

func TestWarningsGiveWayToOutages(t *testing.T) {
	p := newPlayer(t, "up db-1")
	for i := range incident.DefaultMaxOpenPer + 1 {
		p.playAll(fmt.Sprintf("up s%d-1 s%[1]d-2; fail s%[1]d-1", i))
	}
	p.playAll("1m; paged:; fail db-1; 1m; paged: service db; dismiss; 25h")
	for round := range 5 {
		for i := range incident.DefaultMaxOpenPer {
			p.play(fmt.Sprintf("up r%dx%d-1 r%[1]dx%[2]d-2", round, i))
			p.play(fmt.Sprintf("fail r%dx%d-1", round, i))
		}
		p.playAll("1s; dismiss; 25h")
	}
	p.FailOver() // a leader prunes at its first tick
	p.playAll("1s; 1s")
	if ended := p.Snapshot().Ended; len(ended) > ledger.MaxHistoryPerNS || !slices.ContainsFunc(ended, func(in *incident.Incident) bool { return in.Service == "db" }) {
		t.Errorf("the outage is not among %d ended incidents", len(ended))
	}
}

// asReleased rewrites the open incidents as 21cc0280 stores them. A reported failure lowered its floor at once.
func (p *player) asReleased() {
	records := p.Replica.Tables().List(tables.OpenIncidents)
	for i, r := range records {
		var fields map[string]json.RawMessage
		var in incident.Incident
		if json.Unmarshal([]byte(r.Value), &fields) != nil || json.Unmarshal([]byte(r.Value), &in) != nil {
			p.Fatal(r.Value)
		}
		if m := &in.Memo; m.Count > 0 {
			m.Floor, m.LowSince = in.Healthy, 0
		}
		fields["memo"] = fmt.Appendf(nil, `{"began":1,"count":%d,"had":%d,"failed_at":%d,"floor":%d,"low_since":%d,"rounds":1}`,
			in.Memo.Count, in.Memo.Had, in.Memo.FailedAt, in.Memo.Floor, in.Memo.LowSince)
		delete(fields, "outage")
		delete(fields, "lacks")
		value, _ := json.Marshal(fields)
		records[i].Value = string(value)
	}
	p.MustApply(&registry.WriteIncidents{Records: records})
	p.FailOver()
}

func TestReleasedIncidentsCarryOverWithoutAMessage(t *testing.T) {
	for _, f := range []notify.Filter{{}, {Critical: true}} {
		synctest.Test(t, func(t *testing.T) {
			p := newPlayer(t, `agent db1; on db1 pg-1; up app web-1 web-2 pay-1 pay-2 new-1; contend cron:a; 1m
				expect service pay min=2; expect service pg min=1; expect service new min=1; silence machine db1 2h`)
			b := incidenttest.NewInbox(p.World)
			p.playAll("fail app web-1 cron:a; leave pay-1 pg-1; ping-fail backup")
			b.Listen(60)
			p.playAll("leave new-1; 10s")
			p.asReleased()
			b.Filter, b.Sender, b.Texts = f, nil, nil
			b.Listen(120)
			if want := []string{"service new is down: 0 of 1 instance healthy"}; !slices.Equal(b.Texts, want) {
				t.Errorf("got %q, want only the shortage that was within its grace", b.Texts)
			}
			for _, in := range p.Snapshot().Open {
				if warning := in.Service == "web" || in.Subject.Kind == wire.SubjectLock; warning != (in.Severity() == wire.SeverityWarning) {
					t.Errorf("%s is %s", in.Summary(), in.Severity())
				}
			}
			p.playAll("up app")
			if b.Listen(10); len(b.Texts) != 2 || !strings.HasPrefix(b.Texts[1], "app is back") {
				t.Errorf("got %q", b.Texts)
			}
		})
	}
}
