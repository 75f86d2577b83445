package server

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/internal/node"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/service"
	"github.com/rollcall/rollcall/internal/settings"
)

// runNode runs a node, its reloads and the reports to its supervisors, until the context of cmd is
// done. It calls ready when the node is ready.
func runNode(cmd *cobra.Command, s *settings.Server, cfg config.Config, hangups <-chan os.Signal, ready func(*node.Node)) (err error) {
	log, state := cfg.Logger, service.NewState()
	systemd := service.NewNotifier(state, log)
	defer func() { systemd.Stopping(err) }()
	if err := s.CheckProcess(); err != nil {
		return err
	}
	if err := config.CheckValues(cfg); err != nil { // before the monitor port opens
		return exit.WithCode(exit.Usage, err)
	}
	cfg.Memory = limitMemory(log)
	cfg.Registry = prometheus.NewRegistry()
	metrics := service.NewMetrics(state, cfg.Registry)
	if cfg.MonitorAddr != "" {
		monitor, err := service.ServeMonitor(cfg.MonitorAddr, guardPort(&cfg.Security, service.MonitorHandler(state, metrics)))
		if err != nil {
			return namePortOwner(err)
		}
		defer monitor.Close()
		log.Info("serving probes and metrics in plain HTTP, without a token", "address", monitor.Addr())
	}
	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	defer context.AfterFunc(ctx, func() { systemd.Stopping(nil) })()
	reloads := &reloader{settings: s.NewReloader(cmd.Flags()), dataDir: cfg.DataDir, log: log, success: metrics.ReloadSuccess}
	// Neither is awaited: a deadlocked node or a disk that hangs blocks them, and the process must still exit.
	go systemd.Run(ctx)
	go reloads.run(ctx, hangups, systemd)

	if err = checkNotRemoved(cfg.DataDir); err == nil {
		err = serveNode(ctx, cfg, s.DebugAddr, state, reloads, ready)
	}
	if !isExcluded(err) || !s.WaitsWhenRemoved() {
		return err
	}
	waitExcluded(ctx, err, cfg.DataDir, state, log)
	return nil
}

// serveNode opens a node and runs it until ctx is done or the node fails.
func serveNode(ctx context.Context, cfg config.Config, debugAddr string, state *service.State, reloads *reloader, ready func(*node.Node)) error {
	warnOfOpenAccess(&cfg)
	profiles, err := listenForProfiles(debugAddr, &cfg.Security)
	if err != nil {
		return err
	}
	defer profiles.close()
	if err := node.ConnectTelemetry(cfg.Registry); err != nil {
		return err
	}
	cfg.StartupHandler = guardPort(&cfg.Security, service.StartupHandler(state))
	n, err := node.OpenWhenResolved(ctx, cfg, observedResolver{state})
	err = disk.ExplainReadOnly(err)
	if errors.Is(err, context.Canceled) {
		return nil
	}
	if errors.Is(err, config.ErrInvalid) {
		return exit.WithCode(exit.Usage, err)
	}
	if err != nil {
		return namePortOwner(err)
	}
	reloads.attach(n)
	defer reloads.attach(nil)
	taskCtx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // the node may serve for quorum-wait after ctx ends
	var tasks sync.WaitGroup
	tasks.Go(func() { state.Observe(taskCtx, n) })
	tasks.Go(func() { tuneGarbageCollector(taskCtx) })
	tasks.Go(func() { slowSchedulerMonitor(taskCtx) })
	tasks.Go(func() { profiles.serve(taskCtx) })
	tasks.Go(func() {
		if n.Ready(taskCtx) == nil {
			ready(n)
		}
	})
	err = n.Run(ctx)
	cancel()
	tasks.Wait()
	return err
}

// observedResolver records in the state whether the advertised name resolves.
type observedResolver struct{ state *service.State }

func (r observedResolver) LookupHost(ctx context.Context, host string) ([]string, error) {
	r.state.SetResolved(false)
	addrs, err := net.DefaultResolver.LookupHost(ctx, host)
	r.state.SetResolved(err == nil && len(addrs) > 0)
	return addrs, err
}
