package docker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

// probe gives the checks of a container a result.
func (b *bench) probe(id, status string) {
	b.must(b.store.Update(b.t.Context(), catalog.ServiceKey("n1", id), func(e *catalog.Edit) error {
		for i := range e.Record.Checks {
			e.Record.Checks[i].Status = status
		}
		return nil
	}))
}

// expectPublished compares what the cluster is to see of a container after a time: a status, or "" for nothing.
func (b *bench) expectPublished(after time.Duration, id, want string) {
	b.t.Helper()
	time.Sleep(after)
	synctest.Wait()

	got := ""
	if r := b.store.Published().Records[catalog.ServiceKey("n1", id)]; r != nil {
		got = r.Checks[0].Status
	}
	if got != want {
		b.t.Fatalf("the cluster sees %q, want %q", got, want)
	}
}

func TestStartPeriodAppliesToTheChecksOfLabels(t *testing.T) {
	const twoMinutes = `{"Config": {"Healthcheck": {"StartPeriod": 120000000000}}}`
	for name, test := range map[string]func(b *bench){
		"the first success ends it": func(b *bench) {
			b.probe("a", catalog.Passing)
			b.expectPublished(time.Second, "a", catalog.Passing)
			b.probe("a", catalog.Critical)
			b.expectPublished(0, "a", catalog.Critical)
		},
		"it runs out": func(b *bench) {
			b.expectPublished(29*time.Second, "a", "")
			b.expectPublished(2*time.Second, "a", catalog.Critical)
		},
		"each run has it": func(b *bench) {
			b.probe("a", catalog.Passing)
			b.expectPublished(time.Hour, "a", catalog.Passing)
			b.play("a", "kill=15 die=0 stop start")
			b.expectPublished(119*time.Second, "a", "")
		},
		"it outlasts the agent": func(b *bench) {
			b.stop()
			b.must(b.startAgent())
			b.expectPublished(29*time.Second, "a", "")
			b.expectPublished(2*time.Second, "a", catalog.Critical)
		},
		"a pause is no success": func(b *bench) {
			b.play("a", "pause, unpause")
			b.expectPublished(time.Second, "a", "")
		},
		"a crash counts": func(b *bench) {
			b.play("a", "die=1")
			b.expect(time.Second, "", "a: exit code 1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(b *bench) {
				b.create("a", twoMinutes, web, "rollcall.check.tcp=true")
				b.play("a", "start")
				b.expectPublished(90*time.Second, "a", "")
				test(b)
			})
		})
	}
}
