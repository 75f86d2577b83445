package main

import (
	"math"
	"time"

	"github.com/prometheus/procfs"
)

const (
	// maxSteal is the steal time, in percent, above which a measurement is repeated. At 40 %,
	// rollcall's rates fall to a quarter.
	maxSteal = 5
	// stealBudget is how long one command spends on measurements that it discards.
	stealBudget = 10 * time.Minute
)

// stealGuard notices measurements during which the hypervisor ran other machines on these
// processors. The zero value notices none.
type stealGuard struct {
	read   func() time.Duration // the steal time of one processor since the boot, on average
	budget time.Duration
}

// begin begins a measurement. end returns its steal time, and whether to repeat it.
func (g *stealGuard) begin() (end func() (percent int, repeat bool)) {
	if g.read == nil {
		return func() (int, bool) { return 0, false }
	}
	began, before := time.Now(), g.read()
	return func() (int, bool) {
		took := time.Since(began)
		percent := int(math.Ceil(100 * (g.read() - before).Seconds() / took.Seconds()))
		if percent <= maxSteal || g.budget <= 0 {
			return percent, false
		}
		g.budget -= took
		return percent, true
	}
}

// readSteal returns 0 where there is no /proc/stat.
func readSteal() time.Duration {
	fs, err := procfs.NewDefaultFS()
	if err != nil {
		return 0
	}
	stat, err := fs.Stat()
	if err != nil {
		return 0
	}
	return time.Duration(stat.CPUTotal.Steal / float64(max(len(stat.CPU), 1)) * float64(time.Second))
}
