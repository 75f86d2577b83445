package doctor

import (
	"fmt"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/backup"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// backupStatus is what a node's metrics say of its scheduled backups.
type backupStatus struct {
	last     time.Time // zero if there is none
	interval time.Duration
	failing  bool
}

// readBackupStatus returns nil unless the node makes scheduled backups.
func readBackupStatus(m metricFamilies) *backupStatus {
	if m[backup.MetricInterval] == nil {
		return nil
	}
	b := &backupStatus{interval: time.Duration(m.gauge(backup.MetricInterval) * float64(time.Second)), failing: m.gauge(backup.MetricFailing) != 0}
	if last := m.gauge(backup.MetricLastSuccess); last > 0 {
		b.last = time.UnixMilli(int64(last * 1000))
	}
	return b
}

// checkBackups only warns. Backups that keep failing are a finding of checkTasks.
func (v *endpointReport) checkBackups() []finding {
	b := v.backups
	if b == nil || slices.ContainsFunc(v.failing, func(t wire.FailingTask) bool { return t.Task == backup.TaskName }) {
		return nil
	}
	const advice = "look for \"scheduled backups fail\" in its log, which names the cause"
	age := max(0, time.Since(b.last)+v.skew).Round(time.Second)
	found := fmt.Sprintf("the newest backup of %s is %s old", v.node, render.Duration(age))
	if b.last.IsZero() {
		found = v.node + " has no backup yet"
	}
	switch {
	case b.failing:
		return []finding{{verdictWarn, "backups", found + ", and its last attempt failed", advice}}
	case b.last.IsZero():
		return []finding{{verdictWarn, "backups", found, "wait: the first one is due within a minute after the node is ready"}}
	case age > 2*b.interval+time.Minute:
		return []finding{{verdictWarn, "backups", fmt.Sprintf("%s, but one is due every %s", found, render.Duration(b.interval)), advice}}
	}
	return []finding{{verdictOK, "backups", found, ""}}
}
