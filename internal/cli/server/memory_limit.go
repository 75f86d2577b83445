package server

import (
	"errors"
	"log/slog"
	"math"
	"os"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// limitMemory sets Go's soft memory limit to three quarters of the lowest limit of the process's
// cgroup and its parents, so that the collector works harder before the kernel kills the process.
// The last quarter is for the mapped pages of state.db and for socket buffers, which the cgroup
// counts and Go does not. The collector runs when either this limit or the GOGC value of
// tuneGarbageCollector is reached. GOMEMLIMIT in the environment, even "off", takes precedence.
func limitMemory(log *slog.Logger) { limitMemoryTo(memlimit.FromCgroup, log) }

func limitMemoryTo(readCgroup func() (uint64, error), log *slog.Logger) {
	if value := os.Getenv("GOMEMLIMIT"); value != "" {
		log.Info("the memory limit comes from GOMEMLIMIT", "value", value)
		return
	}
	cgroup, err := readCgroup()
	switch {
	case err == nil:
		limit := int64(min(cgroup, math.MaxInt64) / 4 * 3)
		debug.SetMemoryLimit(limit)
		log.Info("the memory limit comes from the cgroup", "limit_bytes", limit, "cgroup_bytes", cgroup)
	case errors.Is(err, memlimit.ErrNoLimit), errors.Is(err, memlimit.ErrNoCgroup), errors.Is(err, memlimit.ErrCgroupsNotSupported), errors.Is(err, os.ErrNotExist):
		log.Debug("no memory limit", "reason", err)
	default: // as in a chroot without /sys; most such processes have no limit, so this is no warning
		log.Info("cannot read the cgroup: if this process has a memory limit, set GOMEMLIMIT to three quarters of it", "error", err)
	}
}
