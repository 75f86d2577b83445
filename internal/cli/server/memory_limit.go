package server

import (
	"errors"
	"log/slog"
	"math"
	"os"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/rollcall/rollcall/internal/memory"
)

// limitMemory returns the memory limit of the process: the lowest limit of its cgroup and the
// parents, or the limit that follows from GOMEMLIMIT if that is lower.
//
// It also sets Go's soft limit, so that the collector works harder before the kernel kills the
// process, unless GOMEMLIMIT is set, even to "off". The collector runs when either the soft limit or
// the GOGC value of tuneGarbageCollector is reached.
func limitMemory(log *slog.Logger) memory.Limit { return limitMemoryTo(memlimit.FromCgroup, log) }

func limitMemoryTo(readCgroup func() (uint64, error), log *slog.Logger) memory.Limit {
	cgroup, err := readCgroup()
	limit := memory.Limit(min(cgroup, math.MaxInt64))

	if value := os.Getenv("GOMEMLIMIT"); value != "" {
		limit = lowerToSoftLimit(limit)
		log.Info("the memory limit comes from GOMEMLIMIT", "value", value, "memory_bytes", uint64(limit))
		return limit
	}

	switch {
	case err == nil:
		debug.SetMemoryLimit(int64(limit.ForRuntime()))
		log.Info("the memory limit comes from the cgroup", "limit_bytes", limit.ForRuntime(), "cgroup_bytes", cgroup)
	case errors.Is(err, memlimit.ErrNoLimit), errors.Is(err, memlimit.ErrNoCgroup), errors.Is(err, memlimit.ErrCgroupsNotSupported), errors.Is(err, os.ErrNotExist):
		log.Debug("no memory limit", "reason", err)
	default: // as in a chroot without /sys; most such processes have no limit, so this is no warning
		log.Info("cannot read the cgroup: if this process has a memory limit, set GOMEMLIMIT to three quarters of it", "error", err)
	}
	return limit
}

// lowerToSoftLimit returns the lower of limit and the limit that Go's soft limit stands for.
func lowerToSoftLimit(limit memory.Limit) memory.Limit {
	soft := debug.SetMemoryLimit(-1)
	if soft == math.MaxInt64 { // "off"
		return limit
	}

	implied := memory.FromSoftLimit(uint64(soft))
	if limit == 0 {
		return implied
	}
	return min(limit, implied)
}
