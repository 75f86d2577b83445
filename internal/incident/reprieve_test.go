package incident_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
)

// playReprieve runs a script of calendar.play, with a phone beside the chat. Time may bring messages, and
// these steps check them:
//
//	silence 90m     the job is silenced from now on
//	chat SEVERITY…  the chat has heard this since the last check, and the API agrees; "ended" follows an end
//	phone SEVERITY… the same for the phone
func playReprieve(t *testing.T, script string, failovers bool) {
	c := newCalendar(t)
	phone := incidenttest.NewInbox(c.World)
	phone.Receiver, phone.Filter.Critical = "phone", true
	c.until(scriptStart)
	phone.Deliver(c.Snapshot())

	for i, step := range steps(script) {
		verb, rest, _ := strings.Cut(step, " ")
		switch wait, err := time.ParseDuration(verb); {
		case err == nil:
			for end := c.Wall + wait.Milliseconds(); c.Wall < end; {
				ms := min(end-c.Wall, minute)
				if end-c.Wall <= minute {
					ms = min(ms, 5*second)
				}
				c.step(ms, min(ms, 5*second))
				phone.Deliver(c.Snapshot())
			}
		case verb == "silence":
			length, _ := time.ParseDuration(rest)
			c.Silence(wire.MatchAny, "backup", length.Milliseconds())
		case verb == "chat", verb == "phone":
			b := map[string]*incidenttest.Inbox{"chat": c.Inbox, "phone": phone}[verb]
			if got := b.TakeSeverities(); got != rest {
				t.Fatalf("step %d (%s): got %q", i+1, step, got)
			}
			if open := c.Snapshot().Open; rest != "" && len(open) > 0 && (open[0].Severity() != rest || open[0].Silenced) {
				t.Fatalf("step %d (%s): the API shows %+v", i+1, step, open[0].Wire())
			}
		default:
			c.playStep(i, step)
		}

		if failovers {
			c.FailOver()
		}
	}
}

func TestPageAfterASilenceWaitsForTheNextRun(t *testing.T) {
	// The run of 13:00 is missed, the silence ends at 13:30, and the script continues at 14:00.
	const missed = `ok cron=@hourly grace=5m max=30m; silence 90m; 89m; chat; 3m; chat warning; 28m; phone;`

	for name, script := range map[string]string{
		"a success pages nobody":            missed + `ok; 30m; chat warning ended; phone`,
		"a failure pages at once":           missed + `fail; 20s; phone critical; ok; 2m; phone critical ended`,
		"another miss pages":                missed + `5m; phone; 20s; phone critical`,
		"the run may outlast the grace":     missed + `start id=a; 29m; ok id=a; 10m; phone`,
		"but not its longest duration":      missed + `start id=a; 29m; phone; 2m; phone critical`,
		"a failure may await its retry":     missed + `start await id=a; fail await id=a; 4m; start await id=b; 28m; ok id=b; 5m; phone`,
		"another silence begins a new wait": missed + `silence 20m; 64m; phone; 2m; phone critical`,
		"a later failure pages as ever":     missed + `ok; 10m; fail; 1m; phone critical`,

		// The run of 13:00 is due during the silence, but its grace ends later. A new leader does not know
		// of silences that have ended, so no step comes between the two.
		"a miss that is noticed later waits too": `ok cron=@hourly; silence 80m; 120m10s; chat warning; ok; 5m; phone`,
		"until the next run is missed":           `ok cron=@hourly grace=30m; silence 80m; 91m; chat warning; 58m; phone; 2m; phone critical`,
		"but not if it was due after the end":    `ok cron=@hourly; silence 50m; 121m; chat critical; phone critical`,
		"nor after a run that had more time":     `ok cron=@hourly grace=5m max=5h; silence 50m; 1h; start id=a; 1m; ok id=a; 65m; chat critical; phone critical`,
		"nor if the next run is far":             `ok cron=0_*/2_*_*_*; silence 130m; 181m; chat critical; phone critical`,

		"no run is due within the hour":       `ok cron=0_*/2_*_*_* grace=5m; silence 150m; 149m; phone; 2m; chat critical; phone critical`,
		"a failed run does not wait":          `ok cron=@hourly grace=5m; silence 90m; 1h; fail; 31m; chat critical; phone critical`,
		"nor does a miss without a silence":   `ok cron=@hourly grace=5m; 66m; chat critical; phone critical`,
		"a page before the silence stands":    `ok cron=@hourly grace=5m; 66m; phone critical; silence 10m; 12m; phone critical; ok; 2m; phone critical ended`,
		"a miss that was due in it waits too": `ok cron=@hourly grace=30m; silence 140m; 179m; chat warning; ok; 5m; phone`,
		"a frequent job pages soon":           `ok cron=*/5_*_*_*_* grace=1m; silence 22m; 26m; chat warning; phone; 20s; phone critical`,
		"a TTL says when a run is due":        `plain ttl=20m; silence 30m; 49m; chat warning; phone; 2m; phone critical`,
		"unless it exceeds the hour":          `plain ttl=61m; silence 70m; 71m; phone critical`,
		"a plain failure does not wait":       `plain ttl=20m; silence 10m; evict; 11m; phone critical`,
	} {
		for _, failovers := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/failovers=", failovers), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { playReprieve(t, script, failovers) })
			})
		}
	}
}

func TestLeaderThatReplaysAReprievePagesNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCalendar(t)
		c.play(`ok cron=@hourly grace=5m max=30m`)
		c.Silence(wire.MatchAny, "backup", 90*minute)
		c.until(c.Wall + 80*minute)

		c.Pass(40 * minute)
		c.playStep(0, "start id=a")
		c.Pass(20 * minute)
		c.playStep(1, "ok id=a")
		c.Pass(minute)
		c.FailOver()

		if ended := c.Snapshot().Ended; len(ended) != 1 || ended[0].Reported == 0 || ended[0].Outage.Reported != 0 {
			t.Errorf("ended: %+v", ended)
		}
	})
}
