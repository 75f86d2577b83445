package state

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

// trace follows the next probes of the check "c" on port 80. For each it returns when it began, in seconds since the
// first, and the status that the check had afterwards: "0 critical, 1 passing".
func (b *bench) trace(probes int) string {
	var steps []string
	first, ended := len(b.dialsOf("80")), b.Stats().Probes

	for len(steps) < probes {
		sleep(100 * time.Millisecond)
		if b.Stats().Probes == ended {
			continue
		}
		ended++

		dials := b.dialsOf("80")[first:]
		began := dials[len(steps)].Sub(dials[0]).Round(time.Second)
		steps = append(steps, fmt.Sprint(began.Seconds(), " ", b.public("c").Status))
	}
	return strings.Join(steps, ", ")
}

func TestRetries(t *testing.T) {
	type thresholds struct{ passing, warning, critical int }
	for name, test := range map[string]struct {
		interval, timeout time.Duration
		thresholds        thresholds
		responses         string // then 200
		want              string
	}{
		"a lost probe": {
			interval: time.Hour, responses: "502",
			want: "0 critical, 1 passing, 3601 passing",
		},
		"a timeout": {
			interval: time.Minute, responses: "hang",
			want: "0 critical, 11 passing, 71 passing",
		},
		"a long timeout": {
			interval: time.Minute, timeout: 2 * time.Minute, responses: "hang",
			want: "0 critical, 121 passing, 181 passing",
		},
		"a target that restarts": {
			interval: time.Minute, responses: "refuse refuse",
			want: "0 critical, 1 critical, 15 passing, 75 passing",
		},
		"a target that stays down": {
			interval: time.Minute, responses: "502 502 502 502 502",
			want: "0 critical, 1 critical, 15 critical, 75 critical, 135 critical, 195 passing",
		},
		"a target that hangs": {
			interval: time.Minute, responses: "hang hang hang",
			want: "0 critical, 11 critical, 25 critical, 95 passing",
		},
		"a target that alternates": {
			interval: time.Minute, responses: "502 200 502 200",
			want: "0 critical, 1 passing, 61 critical, 62 passing, 122 passing",
		},
		"a short interval": {
			interval: 2 * time.Second, responses: "502 502 502",
			want: "0 critical, 1 critical, 3 critical, 5 passing",
		},
		"a warning gets none": {
			interval: time.Minute, responses: "429 502 429",
			want: "0 warning, 60 critical, 61 warning, 121 passing",
		},
		"a lost probe needs only two passes": {
			interval: time.Minute, thresholds: thresholds{passing: 5}, responses: "502",
			want: "0 critical, 1 critical, 2 passing, 62 passing",
		},
		"two failures need all passes, an interval apart": {
			interval: time.Minute, thresholds: thresholds{passing: 3}, responses: "502 502",
			want: "0 critical, 1 critical, 15 critical, 75 critical, 135 passing",
		},
		"a target that alternates needs all passes": {
			interval: time.Minute, thresholds: thresholds{passing: 2}, responses: "502 200 502 200 502",
			want: "0 critical, 1 critical, 2 critical, 62 critical, 122 critical, 182 critical, 242 passing",
		},
		"failures are counted an interval apart": {
			interval: time.Minute, thresholds: thresholds{warning: 2, critical: 3}, responses: "502 502 502 502 502",
			want: "0 passing, 60 warning, 120 critical, 121 critical, 135 critical, 195 passing",
		},
		"counted failures are no lost probe": {
			interval: time.Minute, thresholds: thresholds{passing: 3, critical: 2}, responses: "502 502",
			want: "0 passing, 60 critical, 61 critical, 121 critical, 181 passing",
		},
		"failures are counted anew after a retry": {
			interval: time.Minute, thresholds: thresholds{critical: 2}, responses: "502 502 200 502",
			want: "0 passing, 60 critical, 61 passing, 121 passing, 181 passing",
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, "", func(b *bench) {
				c := httpCheck("c", "80")
				c.Interval = test.interval
				c.Timeout = test.timeout
				c.Probe.SuccessBeforePassing = test.thresholds.passing
				c.Probe.FailuresBeforeWarning = test.thresholds.warning
				c.Probe.FailuresBeforeCritical = test.thresholds.critical
				b.must(b.register("a", c))
				b.trace(2) // the first interval is random

				b.setScript("80", strings.Fields(test.responses)...)
				if got := b.trace(strings.Count(test.want, ",") + 1); got != test.want {
					b.t.Errorf("got %q, want %q", got, test.want)
				}
			})
		})
	}
}

// slowCheck needs hours for its thresholds.
func slowCheck() catalog.Check {
	c := httpCheck("c", "80")
	c.Interval = time.Hour
	c.Probe.SuccessBeforePassing = 5
	c.Probe.FailuresBeforeCritical = 5
	return c
}

func TestTheFirstProbeIsRetried(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		b.setScript("80", "502")
		b.must(b.register("a", slowCheck()))

		if got, want := b.trace(3), "0 critical, 1 critical, 2 passing"; got != want {
			b.t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestTheProbeOfARestartIsRetried(t *testing.T) {
	inBubble(t, t.TempDir(), func(b *bench) {
		b.must(b.register("a", slowCheck()))
		sleep(time.Minute)
		b.kill()

		b.setScript("80", "502")
		b.open()
		b.expect("c", "critical")

		sleep(2 * time.Second)
		b.expect("c", "passing")
	})
}

func TestCommandsAreNotRetried(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		// The store may run no command, so each probe fails. The interval is so long that its random part is too.
		c := catalog.Check{ID: "c", Interval: 1e6 * time.Hour, Probe: &catalog.Probe{Args: []string{"false"}}}
		b.must(b.register("a", c))
		sleep(time.Minute)

		if got, want := b.Stats(), (Stats{Services: 1, Critical: 1, Probes: 1}); got != want {
			b.t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

func TestAllChecksLoseAProbeAtOnce(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		for i := range MaxProbes {
			c := httpCheck(strconv.Itoa(i), strconv.Itoa(1000+i))
			c.Interval = time.Hour
			b.setScript(strconv.Itoa(1000+i), "502")
			b.must(b.register(c.ID, c))
		}

		sleep(6 * time.Second)
		if got := b.Stats().Passing; got != MaxProbes {
			b.t.Errorf("got %d passing checks, want %d", got, MaxProbes)
		}

		var dials []time.Time
		for i := range MaxProbes {
			dials = append(dials, b.dialsOf(strconv.Itoa(1000+i))...)
		}
		slices.SortFunc(dials, time.Time.Compare)

		want := time.Duration(len(dials)-probeBurst) * probeGap
		if got := dials[len(dials)-1].Sub(dials[0]); got < want {
			b.t.Errorf("got %d probes within %v, want them to take %v", len(dials), got, want)
		}
	})
}

func TestCheckStatsTimeTheProbeAlone(t *testing.T) {
	inBubble(t, "", func(b *bench) {
		b.setTarget("80", "hang")
		for i := range 4 * probeBurst { // most of them wait for the pacer
			c := httpCheck(strconv.Itoa(i), "80")
			c.Timeout = 3 * time.Second
			b.must(b.register(c.ID, c))
		}
		b.maintain("0")
		sleep(8500 * time.Millisecond) // the first probe, and a retry

		stats := b.CheckStats()
		if got, want := len(stats), 4*probeBurst; got != want {
			b.t.Fatalf("got %d checks, want %d", got, want)
		}
		for _, got := range stats {
			probes := ProbeStats{Count: 2, Failures: 2, Took: 3 * time.Second}
			if want := (CheckStats{ID: got.ID, Type: "http", Status: "critical", Service: "web", Probes: probes}); got != want {
				b.t.Fatalf("got %+v, want %+v", got, want)
			}
		}
	})
}
