package docker

import (
	"strings"
	"testing"
	"time"
)

func TestAgentLeavesOnlyIfAllContainersStop(t *testing.T) {
	for name, tc := range map[string]struct {
		steps []string // a second apart, each with a container and its script
		all   bool
		after time.Duration
	}{
		"the agent alone":  {after: stopGap},
		"all at once":      {steps: []string{"web kill=15", "db kill=15"}, all: true, after: time.Second},
		"one by one":       {steps: []string{"web kill=15", "", "", "", "web die=0", "db kill=15"}, all: true, after: 5 * time.Second},
		"quick stop":       {steps: []string{"", "web kill=15 die=0", "", "db kill=15"}, all: true, after: 3 * time.Second},
		"only one":         {steps: []string{"web kill=15", "web die=0"}, after: time.Second + stopGap},
		"a signal ignored": {steps: []string{"web kill=15"}, after: awaitStopsAtMost},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(b *bench) {
				for _, id := range []string{"web", "db"} {
					b.create(id, "", web)
					b.play(id, "start")
				}

				began, done := time.Now(), make(chan struct{})
				go func() {
					defer close(done)
					all := AwaitStops(b.t.Context(), b.store)
					if after := time.Since(began).Round(time.Second); all != tc.all || after != tc.after {
						t.Errorf("got %v after %v, want %v after %v", all, after, tc.all, tc.after)
					}
				}()

				for _, step := range tc.steps {
					if id, script, ok := strings.Cut(step, " "); ok {
						b.play(id, script)
					}
					time.Sleep(time.Second - 10*time.Millisecond)
				}
				<-done
			})
		})
	}
}
