package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/logqueue"
	"github.com/rollcall/rollcall/internal/node/config"
)

const (
	// auditWriteTimeout is how long a successful action waits for its record, so that a
	// healthy file has the record before the client has the response.
	auditWriteTimeout = 50 * time.Millisecond
	// auditFileTimeout is how long a node waits for the file when it starts or stops.
	auditFileTimeout = 2 * time.Second
	// logCheckEvery is how often a node looks whether its logs work.
	logCheckEvery = 5 * time.Second
)

// A node may log rarely, so a check without a dropped record is no success.
var taskLog = failing.Task{
	Name: "log", Problem: "loses log records", Expiry: time.Minute,
	Cure: "check the program or the file that takes its standard error",
}

// auditLog is the destination of audit records: a file, the node's log, or nothing.
type auditLog struct {
	logger *slog.Logger    // nil if nothing is recorded
	queue  *logqueue.Queue // in front of the file; stays empty without one
	file   *auditFile
}

func openAuditLog(c *config.Config, tasks *failing.Tasks) (auditLog, error) {
	file := &auditFile{path: c.Security.AuditLog, node: c.NodeID, log: c.Logger, tasks: tasks}
	a := auditLog{queue: logqueue.New(file), file: file}
	a.queue.OnResume = func(dropped uint64) {
		c.Logger.Error("records are missing from the audit log because its file did not accept them", "records", dropped)
	}
	switch {
	case file.path != "":
		if err := file.check(); err != nil {
			return a, fmt.Errorf("%w: audit-log: %w", config.ErrInvalid, err)
		}
		a.logger = slog.New(auditHandler{slog.NewJSONHandler(a.queue, nil), a.queue}).With("node", c.NodeID)
	case c.Security.SecretFile != "":
		a.logger = slog.New(auditHandler{c.Logger.Handler(), a.queue}).With("part", "audit")
	}
	return a, nil
}

// openLogs opens the audit log, and exports how many records each log has dropped.
func (n *Node) openLogs() (err error) {
	if n.audit, err = openAuditLog(&n.cfg, &n.failing); err != nil {
		return err
	}
	register := func(name, help string, dropped func() uint64) error {
		return n.cfg.Registry.Register(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help},
			func() float64 { return float64(dropped()) }))
	}
	return errors.Join(
		register("rollcall_log_dropped_total", "Log records that were lost because standard error was blocked or failed.", n.cfg.LogDropped),
		register("rollcall_audit_dropped_total", "Records that are missing from the file of --audit-log because it was blocked or failed.", n.audit.queue.Dropped),
	)
}

// watchLogs retries a failed audit file, and reports dropped log records, until ctx ends.
func (n *Node) watchLogs(ctx context.Context) {
	var reported uint64
	for range backoff.Ticks(ctx, logCheckEvery*time.Duration(n.opts.calm)) {
		n.audit.file.retry()
		if dropped := n.cfg.LogDropped(); dropped > reported {
			n.failing.Report(taskLog, fmt.Errorf("standard error has not accepted %d records", dropped))
			reported = dropped
		}
	}
}

// auditHandler passes on every record, whatever the level of the handler that it wraps.
type auditHandler struct {
	slog.Handler
	queue *logqueue.Queue
}

func (auditHandler) Enabled(context.Context, slog.Level) bool { return true }

func (h auditHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return auditHandler{h.Handler.WithAttrs(attrs), h.queue}
}

func (h auditHandler) WithGroup(name string) slog.Handler {
	return auditHandler{h.Handler.WithGroup(name), h.queue}
}

func (h auditHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level == slog.LevelInfo && h.queue.Idle() { // nobody waits for a file that is behind
		defer h.queue.Flush(auditWriteTimeout)
	}
	return h.Handler.Handle(ctx, r)
}
