package server

import (
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/rollcall/rollcall/internal/memory"
)

func TestLimitIsTheLowerOfCgroupAndGOMEMLIMIT(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for _, c := range []struct {
		env    string
		soft   int64 // as the runtime reads env at its start
		cgroup uint64
		want   memory.Limit
	}{
		{env: "", soft: math.MaxInt64, cgroup: 0, want: 0},
		{env: "", soft: math.MaxInt64, cgroup: 8 << 30, want: 8 << 30},
		{env: "off", soft: math.MaxInt64, cgroup: 8 << 30, want: 8 << 30},
		{env: "3GiB", soft: 3 << 30, cgroup: 0, want: 4 << 30},
		{env: "3GiB", soft: 3 << 30, cgroup: 8 << 30, want: 4 << 30},
		{env: "8GiB", soft: 8 << 30, cgroup: 8 << 30, want: 8 << 30},
	} {
		t.Setenv("GOMEMLIMIT", c.env)
		debug.SetMemoryLimit(c.soft)
		readCgroup := func() (uint64, error) {
			if c.cgroup == 0 {
				return 0, memlimit.ErrNoLimit
			}
			return c.cgroup, nil
		}

		if got := limitMemoryTo(readCgroup, slog.New(slog.DiscardHandler)); got != c.want {
			t.Errorf("%+v: got %d, want %d", c, got, c.want)
		}
	}
}

func TestMemoryLimitIsThreeQuartersOfTheCgroup(t *testing.T) {
	const unchanged = math.MaxInt64
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for _, c := range []struct {
		env    string
		cgroup uint64
		err    error
		want   int64
		logged string
	}{
		{"", 64 << 30, nil, 48 << 30, "limit_bytes=51539607552 cgroup_bytes=68719476736"},
		{"", math.MaxUint64, nil, math.MaxInt64 / 4 * 3, "from the cgroup"},
		{"1GiB", 64 << 30, nil, unchanged, "from GOMEMLIMIT"},
		{"off", 64 << 30, nil, unchanged, "from GOMEMLIMIT"},
		{"", 0, memlimit.ErrNoLimit, unchanged, "level=DEBUG"},
		{"", 0, memlimit.ErrCgroupsNotSupported, unchanged, "level=DEBUG"},
		{"", 0, os.ErrPermission, unchanged, "set GOMEMLIMIT"},
	} {
		t.Setenv("GOMEMLIMIT", c.env)
		debug.SetMemoryLimit(unchanged)
		var log strings.Builder
		limitMemoryTo(func() (uint64, error) { return c.cgroup, c.err }, slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})))
		if got := debug.SetMemoryLimit(-1); got != c.want || !strings.Contains(log.String(), c.logged) || strings.Count(log.String(), "\n") != 1 {
			t.Errorf("%+v: the limit is %d, and the log has %q", c, got, log.String())
		}
	}
}
