package docker

import (
	"context"
	"time"

	"github.com/rollcall/rollcall/internal/agent/state"
)

const (
	// stopGap is the longest pause between two stops that belong together, as those of docker compose down do.
	stopGap = 2 * time.Second
	// awaitStopsAtMost limits the wait for containers that ignore their stop signal.
	awaitStopsAtMost = time.Minute
)

// AwaitStops tells whether all containers stop together with the agent, which has just been told to stop.
// Compose stops a container only after those that depend on it, so AwaitStops waits while any is stopping.
// A Watcher must keep the store up to date meanwhile.
func AwaitStops(ctx context.Context, store *state.Store) (all bool) {
	limit, gap := time.After(awaitStopsAtMost), time.After(stopGap)
	for last := -1; ; {
		snapshot := store.Snapshot()
		running, stopping := 0, 0
		for _, r := range snapshot.Records {
			switch {
			case r.Container == nil || hasEnded(r):
			case r.Container.StoppingAt != 0:
				stopping++
			default:
				running++
			}
		}
		if running == 0 {
			return true
		}

		if stopping > 0 {
			gap = nil
		} else if gap == nil || running < last {
			gap = time.After(stopGap)
		}
		last = running

		select {
		case <-snapshot.Changed:
		case <-gap:
			return false
		case <-ctx.Done():
			return false
		case <-limit:
			return false
		}
	}
}
