package status

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/tables"
)

const (
	minute = 60_000
	hour   = 60 * minute
	day    = 24 * 60 * minute
)

// elect replaces the leader by one that has only the replica.
func (w *world) elect(retention time.Duration) {
	w.leader = evaluator.NewLeader(evaluator.Config{
		Source: evaluator.NewSource(w.View, retention), Term: func() uint64 { return 1 }, Failing: new(failing.Tasks),
		Commit: func(_ context.Context, c registry.Command) (registry.Result, error) {
			return w.Apply(c).Results[0], nil
		},
	})
	w.leader.Tick(w.Context())
}

func (w *world) history(about string) *wire.Outages {
	kind, name, _ := strings.Cut(about, " ")
	return w.snapshot().namespace(w.ns).historyOf(keyOf(kind, name))
}

// wantHistory compares outages and unknown times, in units since dawn: "1-3 5- ? -0" has two outages, of which one
// lasts, and is unknown up to dawn.
func (w *world) wantHistory(about string, unit int64, want string) {
	w.Helper()
	h := w.history(about)
	at := func(t wire.Time) string {
		if t == 0 || t == h.Since {
			return ""
		}
		return strconv.FormatInt((int64(t)-dawn)/unit, 10)
	}

	var got []string
	var total wire.Time
	for _, o := range h.Outages {
		if got, total = append(got, at(o.From)+"-"+at(o.To)), total+o.To-o.From; o.To == 0 {
			total += h.Until
		}
	}
	got = append(got, "?")
	for _, u := range h.Unknown {
		got = append(got, at(u.From)+"-"+at(u.To))
	}

	if text := strings.Join(got, " "); text != want || h.Count != len(h.Outages) || h.TotalMS+h.SilencedMS != int64(total) {
		w.Errorf("%s has %q (%d, for %d ms), want %q", about, text, h.Count, h.TotalMS, want)
	}
}

// store writes ended incidents of the service web as an earlier release would, each with one outage.
func (w *world) store(ns string, firstID, count int, from, every int64) {
	c := new(registry.WriteIncidents)
	for i := range count {
		since, id := wire.Time(from+int64(i)*every), firstID+i
		end := since + wire.Time(every/2)
		value, _ := json.Marshal(&incident.Incident{
			ID: uint64(id), NS: ns, Subject: wire.Subject{Kind: wire.SubjectService, Name: "web"}, Service: "web", Since: since, EndedAt: end,
			Outcome: wire.OutcomeRecovered, Ended: incident.Step(id), Outage: incident.Outage{Since: since, EndedAt: end, Outcome: wire.OutcomeRecovered},
		})
		c.Records = append(c.Records, tables.Record{Key: tables.Key{Table: tables.History, Name: strconv.Itoa(id)}, Value: string(value)})
	}
	w.apply(c)
}

func TestOutagesOfEachKind(t *testing.T) {
	const relapse = "serve a web; 40m; fail a; 2m; "
	const declared = "serve a web; serve b web; expect instance a; expect instance b; 1m; "

	for _, c := range []struct{ script, about, want string }{
		{"serve a web; 1m; fail a; 10s", "service web", ""},
		{"serve a web; 1m; fail a; 2m", "service web", "1- "},
		{"serve a web; 1m; fail a; 2m; serve a web; 10m", "service web", "1-3 "},
		{"serve a web; serve b web; 1m; fail a; 2m", "service web", ""},
		{"serve a web; silence web; 1m; fail a; 2m; serve a web; 10m", "service web", "1-3 "},
		{"serve a web; 1m; fail a; 2m; dismiss; 10m", "service web", "1-3 "},
		{"serve a web; serve b web; 1m; fail b; fail a; 2m; " + strings.Repeat(relapse, 3), "service web", "1-3 43-45 85-87 127- "},
		{"serve a web; expect instance a; 1m; fail a; 2m; serve a web; 10m", "service web", "1-3 "},
		{"serve a web; expect instance a; 1m; fail a; 2m; serve c web; 10m", "service web", "1-3 "},
		{"serve a web; expect instance a; 1m; fail a; 2m; serve c web; 10m", "instance a", "1- "},
		{declared + "fail a; 2m", "service web", ""},
		{declared + "fail a; 2m; fail b; 2m; serve a web; 10m", "service web", "3-5 "},
		{declared + "fail a; 2m; drain b; 2m", "service web", "3- "},
		{"boot db1; 1m; expire agent:db1; 2m; boot db1; 10m", "machine DB1", "1-3 "},
		{"serve a pg; ping backup pg; 1m; fail backup; 2m; ping backup pg; 1m", "job backup", "1-3 "},
		{"serve a pg; ping backup pg; 1m; fail backup; 2m", "service pg", ""},
		{"device door; expect instance door; 1m; expire door; 2m", "device door", "1- "},
		{"work door; 1m; fail door; 2m; device door; 10m", "device door", "1-3 "},
		{"lock a/b h1; expect lock " + keyOf("lock", "a/b").name + "; 1m; kill a/b h1; 2m", "lock a/b", "1- "},
	} {
		for _, failover := range []bool{false, true} {
			t.Run(fmt.Sprint(c.script, failover), func(t *testing.T) {
				w := newWorld(t)
				for step := range strings.SplitSeq(strings.TrimSuffix(c.script, "; "), ";") {
					if w.play(step); failover {
						w.elect(0)
					}
				}
				w.wantHistory(c.about, minute, c.want+"? -0")
			})
		}
	}
}

func TestOutagesBeyondTheLimitOfAnIncidentAreUnknown(t *testing.T) {
	w := newWorld(t)
	w.play("serve a web; serve b web; 1m; fail b; fail a; 2m" + strings.Repeat("; serve a web; 40m; fail a; 2m", incident.MaxPastOutages+2))

	h := w.history("service web")
	if len(h.Unknown) != 2 || h.Unknown[1] != (wire.OutageSpan{From: dawn + minute, To: dawn + 45*minute}) || h.Count != incident.MaxPastOutages+1 {
		t.Errorf("%d outages, and unknown are %v", h.Count, h.Unknown)
	}
}

func TestTimeBeyondTheRetentionStaysUnknown(t *testing.T) {
	w := newWorld(t)
	w.elect(time.Hour)
	w.play("serve a web; 1m; fail a; 2m; serve a web; 177m")
	w.elect(time.Hour)
	w.wantHistory("service web", minute, "? -120")

	w.elect(0)
	w.play("60m")
	w.wantHistory("service web", minute, "? -120")
}

// After a restore, as after a time without a leader, the wall time has advanced and the cluster time has not.
func TestTimeThatTheClusterHasMissedIsUnknown(t *testing.T) {
	w := newWorld(t)
	w.play("serve a web; 10m")
	for _, missed := range []int64{10_000, 50 * minute} {
		w.Wall += missed
		w.play("serve b web; 5m")
	}
	w.wantHistory("service web", minute, "? -0 15-65")
}

func TestAnUpgradedClusterShowsItsStoredOutages(t *testing.T) {
	w := newWorld(t)
	w.Wall += 70 * day
	w.store(w.ns, 100, 3, dawn+10*day, 20*day)
	w.apply(&registry.WriteIncidents{Records: []tables.Record{{Key: tables.Key{Table: tables.Coverage, Name: "coverage"}}}})
	w.wantHistory("service web", day, "10-20 30-40 50-60 ? -10 20-30 40-50 60-70")

	w.elect(0)
	w.wantHistory("service web", day, "10-20 30-40 50-60 ? -10")
}

func TestPrunedOutagesAreUnknownInTheirNamespace(t *testing.T) {
	w := newWorld(t)
	w.play("100h")
	w.store(w.ns, 100, ledger.MaxHistoryPerNS+10, dawn, minute)
	w.elect(0)
	w.wantHistory("service other", minute, "? -9")
	if h := w.history("service web"); h.Count != maxSpans || len(h.Unknown) != 1 || h.Unknown[0].To != h.Outages[0].From-minute/2 {
		t.Errorf("%d outages from %v, and unknown are %v", h.Count, h.Outages[0], h.Unknown)
	}

	w.ns = "shop"
	w.wantHistory("service web", minute, "? -0")
}

func BenchmarkHistoryAmongAllIncidents(b *testing.B) {
	w := newWorld(b)
	w.play("100h")
	for i, ns := range []string{w.ns, "a", "b", "c"} {
		w.store(ns, 100+i*ledger.MaxHistoryPerNS, ledger.MaxHistoryPerNS, dawn, minute)
	}

	n := w.snapshot().namespace(w.ns)
	for _, name := range []string{"quiet", "web"} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				n.historyOf(keyOf("service", name))
			}
		})
	}
}
