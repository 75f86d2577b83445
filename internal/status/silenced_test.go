package status

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/lib/spans"
)

// playSilences is play with more verbs. Their numbers are minutes.
func (w *world) playSilences(step string) {
	w.Helper()
	words := append(strings.Fields(step), "", "", "")
	minutes := func(i int) wire.Time {
		n, _ := strconv.Atoi(words[i])
		return wire.Time(n * minute)
	}

	now := wire.Time(w.Wall)
	s := wire.Silence{NS: w.ns, Match: wire.MatchAny, Name: words[1], CreatedAt: now}
	switch words[0] {
	case "mute": // NAME FOR
		s.Until = now + minutes(2)
		w.apply(ledger.Silence(s))
	case "plan": // NAME IN FOR
		s.From = now + minutes(2)
		s.Until = s.From + minutes(3)
		w.apply(ledger.Silence(s))
	case "hourly": // NAME IN FOR
		s.Schedule = fmt.Sprint((now + minutes(2)).Time().UTC().Minute(), " * * * *")
		s.ForMS = int64(minutes(3))
		w.apply(ledger.Silence(s))
	case "unmute":
		stored := w.incidents.Snapshot()
		w.apply(stored.Unsilence(stored.Silences, 0))
	default:
		w.play(step)
	}
	w.leader.Tick(w.Context())
}

// accountFor returns the account of "KIND NAME" since dawn.
func (w *world) accountFor(about string) account {
	kind, name, _ := strings.Cut(about, " ")
	s := w.snapshot()
	return s.accountOf(w.ns, keyOf(kind, name), dawn, w.Wall, s.incidents.Open, s.incidents.Ended)
}

// inMinutes returns spans as "1-3 5-8", in minutes since dawn and up to the present.
func (w *world) inMinutes(list []spans.Span) string {
	var parts []string
	for _, s := range spans.Clip(list, dawn, w.Wall) {
		parts = append(parts, fmt.Sprint((s.From-dawn)/minute, "-", (s.To-dawn)/minute))
	}
	return strings.Join(parts, " ")
}

// playWithFailovers plays a script once under one leader, and once with a new leader after each step.
func playWithFailovers(t *testing.T, script string, check func(w *world)) {
	for _, failover := range []bool{false, true} {
		t.Run(fmt.Sprint(script, " ", failover), func(t *testing.T) {
			w := newWorld(t)
			for step := range strings.SplitSeq(script, ";") {
				w.playSilences(step)
				if failover {
					w.elect(0)
				}
			}
			check(w)
		})
	}
}

func TestSilencedTime(t *testing.T) {
	const (
		web      = "serve a web; 1m; "
		declared = "serve a web; expect instance a; 1m; "
		onDB1    = "boot db1; serve a web db1; 1m; "
		pair     = "boot db1; boot db2; serve a web db1; serve b web db2; 1m; "
		backup   = "ping backup pg; 1m; "
		crash    = "fail a; 5s; serve a web; 15s; "
	)

	for _, c := range []struct{ script, about, silenced, down string }{
		{web + "mute web 10; 1m; fail a; 3m; serve a web; 20m", "service web", "2-5", ""},
		{web + "mute web 10; leave a; 3m", "service web", "1-4", ""},
		{web + "mute web 10; 1m; fail a; 20m", "service web", "2-11", "11-22"},
		{web + "mute other 10; 1m; fail a; 3m", "service web", "", "2-5"},
		{web + "mute a 10; 1m; fail a; 3m", "service web", "2-5", ""},

		// A silence that comes too late excuses nothing.
		{web + "fail a; 2m; mute web 10; 3m", "service web", "", "1-6"},
		{web + "fail a; 10s; mute web 10; 170s", "service web", "", "1-4"},
		{web + "fail a; 2m; mute web 10; 1m; serve a web; 2m; fail a; 2m", "service web", "6-8", "1-4"},

		// Silences are extended, ended, and followed by others.
		{web + "mute web 5; fail a; 3m; mute web 5; 10m", "service web", "1-9", "9-14"},
		{web + "mute web 60; fail a; 3m; unmute; 10m", "service web", "1-4", "4-14"},
		{web + "mute web 5; plan web 5 5; fail a; 20m", "service web", "1-11", "11-21"},
		{web + "mute web 5; plan web 6 5; fail a; 20m", "service web", "1-6", "6-21"},
		{web + "mute web 5; fail a; 6m; mute web 5; 10m", "service web", "1-6", "6-17"},
		{web + "hourly web 2 10; 62m; fail a; 3m; serve a web; 20m; fail a; 50m", "service web", "63-66", "86-136"},

		// Silences of machines and instances.
		{onDB1 + "mute db1 10; expire agent:db1; 3m", "service web", "1-4", ""},
		{onDB1 + "mute db1 10; expire agent:db1; 20m", "machine db1", "1-11", "11-21"},
		{pair + "mute db1 10; fail a; 2m; fail b; 3m", "service web", "", "3-6"},
		{pair + "mute db1 10; mute db2 5; fail a; 2m; fail b; 5m", "service web", "3-6", "6-8"},
		{pair + "expect service web; mute db1 10; fail a; 2m; leave b; 5s; serve b web db2; 175s", "service web", "1-6", ""},
		{declared + "mute a 10; fail a; 20m", "service web", "1-11", "11-21"},
		{web + "mute a 10; " + strings.Repeat(crash, 9) + "10m", "service web", "1-3", ""},

		{"work a shop:watched; 1m; mute shop 10; critical a; 20m", "service shop", "1-11", "11-21"},

		{backup + "mute backup 10; fail backup; 20m; ping backup pg", "job backup", "1-11", "11-21"},
		{backup + "mute pg 10; expire backup; 3m", "job backup", "1-4", ""},
		{backup + "fail backup; 1m; mute backup 10; 3m", "job backup", "", "1-5"},

		// Phases: after a dismissal, and after a quiet stop.
		{declared + "mute a 10; fail a; 2m; dismiss; 20m", "service web", "1-11", "11-23"},
		{declared + "mute a 10; fail a; 2m; dismiss; 5m; mute a 10; 20m", "instance a", "1-18", "18-28"},
		{declared + "mute a 10; fail a; 2m; dismiss; 2m; unmute; 5m", "service web", "1-5", "5-10"},
		{declared + "mute a 5; fail a; 7m; dismiss; 1m; mute a 10; 5m", "service web", "1-6", "6-14"},
		{declared + "fail a; 2m; mute a 10; 1m; dismiss; 5m", "service web", "", "1-9"},
		{backup + "mute pg 10; fail backup; 2m; dismiss; 5m; mute pg 10; 20m", "job backup", "1-18", "18-28"},
		{"work a web db1; 1m; mute db1 10; leave a; 5m; 20m; 1m", "service web", "1-11", "11-27"},
		{"work a web; 1m; leave a; 10s; mute web 10; 170s", "service web", "", "1-4"},
	} {
		playWithFailovers(t, c.script, func(w *world) {
			a := w.accountFor(c.about)
			if silenced, down := w.inMinutes(a.silenced), w.inMinutes(a.unplanned()); silenced != c.silenced || down != c.down {
				w.Errorf("%s: got %q silenced and %q down, want %q and %q", c.about, silenced, down, c.silenced, c.down)
			}
		})
	}
}

func TestSilencedTimeOutlastsItsSilence(t *testing.T) {
	w := newWorld(t)
	w.play("serve a web; 1m; silence web; fail a; 90m; serve a web; 10m")
	w.skip(incident.HistoryMS - day)
	w.elect(0)

	h := w.history("service web")
	if left := w.incidents.Snapshot().Silences; len(left) > 0 {
		t.Fatalf("got the silences %v, want none", left)
	}
	if h.Count != 1 || h.SilencedMS != hour || h.Outages[0].SilencedMS != hour || h.TotalMS != 30*minute {
		t.Errorf("got %+v, want one outage with %v silenced and %v down", h, time.Hour, 30*time.Minute)
	}
}

func TestSilencedTimeCountsNeitherWayInTheHealthOfAService(t *testing.T) {
	w := newWorld(t)
	w.play("serve a web; 20m; silence web; fail a; 90m; serve a web; 10m")

	a, row, _ := w.snapshot().Availability(w.ns, "web", wire.Window{Since: dawn, Until: wire.Time(w.Wall)})
	h := row.ServiceHealth
	if h.ObservedMS != hour || h.DownMS != 30*minute || h.SilencedMS != hour {
		t.Errorf("got %d ms observed, %d down and %d silenced, want an hour, half an hour and an hour", h.ObservedMS, h.DownMS, h.SilencedMS)
	}
	if len(a.Outages) != 1 || a.Outages[0].SilencedMS != hour {
		t.Errorf("got the outages %+v, want one that was silenced for an hour", a.Outages)
	}
}

func TestOutageRightAfterItsSilenceIsPlanned(t *testing.T) {
	w := newWorld(t)
	w.play("serve a web; 1m")
	w.apply(ledger.Silence(wire.Silence{NS: w.ns, Match: wire.MatchAny, Name: "web", Until: wire.Time(w.Wall + hour)}))
	w.play("fail a")
	w.Wall -= 5 // the two clocks never agree exactly
	w.play("3m")

	a := w.accountFor("service web")
	if down := w.inMinutes(a.unplanned()); down != "" {
		t.Errorf("got %q down, want nothing", down)
	}
}
