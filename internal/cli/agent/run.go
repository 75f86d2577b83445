package agent

import (
	"context"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"runtime/debug"
	"sync"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/agent"
	"github.com/rollcall/rollcall/internal/agent/failover"
	"github.com/rollcall/rollcall/internal/agent/link"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/lib/logqueue"
	"github.com/rollcall/rollcall/internal/service"
)

const (
	logFlushTimeout = 2 * time.Second
	// readyGrace is how long systemd waits for the cluster before it starts the units that need the
	// agent. They can register without the cluster.
	readyGrace = 5 * time.Second
	// gcPercent keeps the heap of an agent small. It allocates little, so collections cost little.
	gcPercent = 50
)

// runWithLog runs the agent. No state of standard error can block or kill it.
func (o *options) runWithLog(cmd *cobra.Command) error {
	defer command.DiscardSignal(syscall.SIGPIPE)()
	stderr := logqueue.New(service.WithPriorities(cmd.ErrOrStderr()))
	defer stderr.Flush(logFlushTimeout)
	o.Logger = slog.New(slog.NewTextHandler(stderr, nil))
	if o.logFormat == "json" {
		o.Logger = slog.New(slog.NewJSONHandler(stderr, nil))
	}
	o.Logger.Info("starting the rollcall agent", "version", o.Version)
	if err := o.runAgent(cmd.Context()); err != nil {
		code := command.ReportError(stderr, err)
		if code == exit.NotAlive { // a 404 is a failure of the agent, not the result of a query
			code = exit.Failed
		}
		return &exit.Error{Code: code}
	}
	return nil
}

func (o *options) runAgent(ctx context.Context) error {
	if os.Getenv("GOGC") == "" {
		defer debug.SetGCPercent(debug.SetGCPercent(gcPercent))
	}
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, append(restartSignals, syscall.SIGHUP)...)
	defer signal.Stop(signals)

	return o.RunInNamespace(func(ns string, wrap func(http.RoundTripper) http.RoundTripper) error {
		if ns != o.NS {
			o.Logger.Info("starting again in the namespace of the token", "ns", ns)
		}
		o.Config.Namespace, o.Transports = ns, nil
		return o.serve(ctx, signals, wrap)
	})
}

// serve runs the agent in one namespace.
func (o *options) serve(ctx context.Context, signals <-chan os.Signal, wrap func(http.RoundTripper) http.RoundTripper) error {
	config := o.ClientConfig()
	config.Logger = o.Logger
	servers := failover.New(failover.Config{Client: config, Dir: o.Dir, TTL: o.TTL, Logger: o.Logger})
	defer servers.Close()
	config.WrapTransport = func(t http.RoundTripper) http.RoundTripper {
		t = servers.Wrap(t)
		o.Transports = append(o.Transports, t)
		return wrap(t)
	}
	client, err := command.NewClient(config)
	if err != nil {
		return err
	}
	defer client.Close()
	o.Client, o.Endpoints = client.Client, o.Addr
	o.HasClusterToken = config.Token != "" || config.TokenFile != ""
	a, err := agent.Open(ctx, o.Config)
	if err != nil {
		return err
	}

	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	running.Go(func() { servers.Run(ctx) })
	running.Go(func() { announceStart(ctx, a) })
	running.Go(func() { o.handleSignals(ctx, a, signals, stop) })
	return a.Run(ctx)
}

// announceStart tells systemd when the start is complete.
func announceStart(ctx context.Context, a *agent.Agent) {
	select {
	case <-ctx.Done():
		return
	case <-a.Ready():
	case <-time.After(readyGrace):
	}
	_, _ = daemon.SdNotify(false, daemon.SdNotifyReady) // systemd reports a start that it never hears of
}

func (o *options) handleSignals(ctx context.Context, a *agent.Agent, signals <-chan os.Signal, stop context.CancelCauseFunc) {
	for {
		select {
		case <-ctx.Done():
			return
		case s := <-signals:
			if s != syscall.SIGHUP {
				stop(link.ErrRestart)
			} else {
				_ = a.Reload() // it logs its result
			}
		}
	}
}
