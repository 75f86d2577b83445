package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/node/audit"
	"github.com/rollcall/rollcall/internal/node/config"
)

// logCheckEvery is how often a node looks whether its logs work.
const logCheckEvery = 5 * time.Second

// A node may log rarely, so a check without a dropped record is no success.
var taskLog = failing.Task{
	Name: "log", Problem: "loses log records", Expiry: time.Minute,
	Cure: "check the program or the file that takes its standard error",
}

// openLogs opens the audit log, and exports how many records each log has dropped.
func (n *Node) openLogs() (err error) {
	s := &n.cfg.Security
	n.audit, err = audit.Open(audit.Config{Path: s.AuditLog, Node: n.cfg.NodeID, Secured: s.SecretFile != "", Failing: &n.failing, Logger: n.log})
	if err != nil {
		return fmt.Errorf("%w: audit-log: %w", config.ErrInvalid, err)
	}
	register := func(name, help string, dropped func() uint64) error {
		return n.cfg.Registry.Register(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help},
			func() float64 { return float64(dropped()) }))
	}
	return errors.Join(
		register("rollcall_log_dropped_total", "Log records that were lost because standard error was blocked or failed.", n.cfg.LogDropped),
		register("rollcall_audit_dropped_total", "Records that are missing from the file of --audit-log because it was blocked or failed.", n.audit.Dropped),
	)
}

// watchLogs retries a failed audit file, and reports dropped log records, until ctx ends.
func (n *Node) watchLogs(ctx context.Context) {
	var reported uint64
	for range backoff.Ticks(ctx, logCheckEvery*time.Duration(n.opts.calm)) {
		n.audit.Retry()
		if dropped := n.cfg.LogDropped(); dropped > reported {
			n.failing.Report(taskLog, fmt.Errorf("standard error has not accepted %d records", dropped))
			reported = dropped
		}
	}
}
