package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/node"
	"github.com/rollcall/rollcall/internal/secret"
	"github.com/rollcall/rollcall/internal/service"
	"github.com/rollcall/rollcall/internal/settings"
)

// catchHangups sends SIGHUP to hangups from before cmd reads its settings until it has run, except
// that rollcall dev ends with its terminal. Call it after setting PreRunE and RunE.
func catchHangups(cmd *cobra.Command, hangups chan<- os.Signal) {
	readSettings, run := cmd.PreRunE, cmd.RunE
	cmd.PreRunE = nil
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Name() != "dev" || !render.IsTerminal(cmd.ErrOrStderr()) {
			signal.Notify(hangups, syscall.SIGHUP)
			defer signal.Stop(hangups)
		}
		if err := readSettings(cmd, args); err != nil {
			return err
		}
		return run(cmd, args)
	}
}

// reloader applies the configuration file at each SIGHUP.
type reloader struct {
	settings *settings.Reloader
	dataDir  string
	log      *slog.Logger
	success  prometheus.Gauge

	mu   sync.Mutex
	last *settings.Reloaded // nil before the first reload
	node *node.Node         // nil unless one runs
}

// run reloads until ctx ends.
func (r *reloader) run(ctx context.Context, hangups <-chan os.Signal, systemd *service.Notifier) {
	for {
		select {
		case <-hangups:
			systemd.Reload(r.reload)
		case <-ctx.Done():
			return
		}
	}
}

// attach names the node that gets the settings, including those of a reload while it was loading.
func (r *reloader) attach(n *node.Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.node = n
	r.applyLocked()
}

func (r *reloader) applyLocked() {
	if r.last == nil || r.node == nil {
		return
	}
	r.node.SetRates(r.last.Rates)
	r.node.SetAllowedOrigins(r.last.Origins)
	if err := r.node.SetReceivers(r.last.Notify); err != nil { // a file has changed since it was checked
		r.report(slog.LevelError, "the receivers stay as they are", "error", err)
	}
}

func (r *reloader) reload() {
	result, err := r.settings.Reload(r.dataDir)
	if errors.Is(err, settings.ErrNoFile) {
		r.report(slog.LevelWarn, "SIGHUP has no configuration file to reload", "reason", err)
		return
	}
	if err != nil {
		r.success.Set(0)
		r.report(slog.LevelError, "the configuration was not reloaded, and all settings stay as they are", "error", secret.Redact(err.Error()))
		return
	}
	r.mu.Lock()
	r.last = &result
	r.applyLocked()
	r.mu.Unlock()
	r.success.Set(1)
	if len(result.NeedsRestart) > 0 {
		r.report(slog.LevelWarn, "some changed settings need a restart", "settings", strings.Join(result.NeedsRestart, ", "))
	}
	if len(result.Overridden) > 0 {
		r.report(slog.LevelWarn, "a flag or an environment variable overrides keys of the configuration file", "settings", strings.Join(result.Overridden, ", "))
	}
	r.report(slog.LevelInfo, "the configuration was reloaded", "changed", cmp.Or(strings.Join(result.Changed, ", "), "nothing"))
}

// report logs at every log level: the operator who sent the signal waits for the result.
func (r *reloader) report(level slog.Level, message string, args ...any) {
	record := slog.NewRecord(time.Now(), level, message, 0)
	record.Add(args...)
	_ = r.log.Handler().Handle(context.Background(), record) // the log's queue counts what it drops
}
