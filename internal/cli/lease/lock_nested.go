package lease

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/supervise"
	"github.com/rollcall/rollcall/internal/sdk/call"
)

// envHolders lists the lock commands under which a process was started, separated by commas.
const envHolders = "ROLLCALL_LOCK_HOLDERS"

// outerHolder is an entry of envHolders.
type outerHolder struct {
	id         string // of its lease; random, so that no other namespace or cluster has it
	limit, pid int
}

// outerHolders returns the holders that keep their locks until this process has ended.
func outerHolders() (holders []outerHolder) {
	for entry := range strings.SplitSeq(os.Getenv(envHolders), ",") {
		var h outerHolder
		if _, err := fmt.Sscanf(entry, "%d/%d/%s", &h.pid, &h.limit, &h.id); err == nil && supervise.RunsUnder(h.pid) {
			holders = append(holders, h)
		}
	}
	return holders
}

// holdersVariable returns envHolders, as NAME=VALUE, for the CMD of this process.
func holdersVariable(id string, limit int) string {
	var entries []string
	for _, h := range append(outerHolders(), outerHolder{id, limit, os.Getpid()}) {
		entries = append(entries, fmt.Sprintf("%d/%d/%s", h.pid, h.limit, h.id))
	}
	return envHolders + "=" + strings.Join(entries, ",")
}

// refuseDeadlock returns an error if the outer holders alone fill the lock.
func (c *lockCommand) refuseDeadlock(ctx context.Context, r *clientsdk.Client) error {
	outer := outerHolders()
	if len(outer) == 0 {
		return nil
	}
	lock, err := r.LockState(ctx, c.name, call.Leader)
	slots, taken := c.limit, 0
	for _, h := range outer {
		if err == nil && slices.ContainsFunc(lock.Holders, func(l wire.Lease) bool { return l.ID == h.id }) {
			slots, taken = min(slots, h.limit), taken+1
		}
	}
	if taken < slots {
		return nil
	}
	return exit.WithCode(exit.NotAcquired, fmt.Errorf("%s was not acquired: this command already runs under that lock, and would wait for itself: %s", c.name, describeHolders(lock.Holders)))
}
