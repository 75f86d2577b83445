package incident_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/internal/tools/incidenttest"
)

func TestMessagesExplainTheFailure(t *testing.T) {
	for want, script := range map[string]string{
		"lock cron is held by another contender":             "contend cron:a cron:b; fail cron:a",
		"(2 failures in this incident)":                      "silence id job 20s; ping-fail job; ping-fail job; 1s; 1s",
		"lock cron has 1 contender left; after the eviction": "contend cron:a cron:b; evict cron:a",
		"lock cron has a live contender":                     "contend cron:a; evict cron:a; 1s; contend cron:b; 1m; 1m",
		"lock cron is vacant":                                "contend cron:a; fail cron:a",
		"Still wrong after its silence: app":                 "up app; silence id app 8s; fail app",
		"service web has settled at 1 of 3 instances":        "up web-1 web-2 web-3; 1m; fail web-1; leave web-2; 10m",
		"it is flapping":                                     "ping-fail job; ping job; ping-fail job; ping job; ping-fail job",
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPlayer(t, "1m")
			inbox := incidenttest.NewInbox(p.World)
			inbox.Deliver(p.Snapshot())
			for _, step := range steps(script + "; 1s; 1s") {
				p.play(step)
				for range 5 {
					p.Pass(second)
					inbox.Deliver(p.Snapshot())
				}
			}

			got := strings.Join(inbox.Texts, "\n")
			if !strings.Contains(got, want) {
				t.Errorf("%s: no message says %q:\n%s", script, want, got)
			}
			if strings.Contains(script, "evict") && (strings.Contains(got, "recover") || strings.Contains(got, "is held")) {
				t.Errorf("%s: nobody holds the lock, but the messages are:\n%s", script, got)
			}
		})
	}
}
