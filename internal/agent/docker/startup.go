package docker

import (
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

// startupPoll is how often the records of starting containers are read. It needs no request to the engine.
const startupPoll = 50 * time.Millisecond

// endStartups publishes each starting container whose checks have passed, or whose start period is over. In the
// second case it is critical, and has the cluster's grace period like any new instance.
func (w *Watcher) endStartups() {
	for _, r := range w.runs {
		if !r.Starting || r.startBy == 0 {
			continue
		}

		record := w.recordOf(r)
		if record == nil || record.IsCritical() && w.engine.now() < r.startBy {
			continue
		}

		r.Starting = false
		if w.put(r, catalog.Record{Service: record.Service, Checks: record.Checks}) != nil {
			w.withdraw(r) // the next sync registers it, or says why it cannot
		}
	}
}

// nextStartupPoll returns when to call endStartups, or nil if no container is starting.
func (w *Watcher) nextStartupPoll() <-chan time.Time {
	for _, r := range w.runs {
		if r.Starting && r.key != "" {
			return time.After(startupPoll)
		}
	}
	return nil
}
