package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/node"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/sdk/transport"
	"github.com/rollcall/rollcall/internal/settings"
)

// anyLoopbackPort lets the system choose a port, so that several development
// nodes can run on one machine.
const anyLoopbackPort = "127.0.0.1:0"

func newDevCmd(version string) *cobra.Command {
	s := settings.Server{Node: config.Config{Version: version, Dev: true}}
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a single local node for development",
		Long: `Run a single node for development, on loopback and ready immediately. It keeps its data in a temporary directory and
removes it on exit, unless --data-dir names a directory.

With --demo it runs three nodes with example services, machines, jobs, a lock, people and devices, and prints their alerts.
It then accepts only --http-addr, --insecure, --log-level and --log-format.`,
		Example: `  rollcall dev
  rollcall dev --demo
  rollcall dev --data-dir data --notify slack=@slack.url`,
		SuggestFor: []string{"start", "serve"},
	}
	withDemo := cmd.Flags().Bool("demo", false, "run three nodes and example clients of every kind, with buttons on the dashboard to break them")
	hangups := make(chan os.Signal, 1)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *withDemo {
			return runWithLog(cmd, &s, s.NewProcessLogger, func() error { return runDemo(cmd, &s) })
		}
		return runWithLog(cmd, &s, s.NewLogger, func() error { return runDev(cmd, &s, hangups) })
	}
	s.AddFlags(cmd)
	addTestNotify(cmd, &s)
	catchHangups(cmd, hangups)
	for flag, value := range map[string]string{
		"node-id": "dev", "raft-addr": anyLoopbackPort, "gossip-addr": anyLoopbackPort, "log-level": "error",
	} {
		f := cmd.Flags().Lookup(flag)
		f.DefValue = value
		_ = f.Value.Set(value) // cannot fail: all four are strings
	}
	return cmd
}

func runDev(cmd *cobra.Command, s *settings.Server, hangups <-chan os.Signal) error {
	cfg := s.NodeConfig()
	if !cmd.Flags().Changed("log-level") {
		cfg.Logger = slog.New(refusalLog{Handler: cfg.Logger.Handler()})
	}
	return runInDirectory(cmd, cfg.DataDir, "rollcall-dev-", func(dir string) error {
		cfg.DataDir = dir
		return runNode(cmd, s, cfg, hangups, func(n *node.Node) { printBanner(cmd.OutOrStdout(), n.HTTPAddr(), &cfg) })
	})
}

// refusalLog lets the warnings of the Consul API, receivers and origins through, which the default level of
// dev would hide. Some clients ignore a refusal, so the log is where a developer sees it.
type refusalLog struct {
	slog.Handler
	loud bool
}

func (h refusalLog) Enabled(ctx context.Context, level slog.Level) bool {
	return h.loud && level >= slog.LevelWarn || h.Handler.Enabled(ctx, level)
}

func (h refusalLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	loud := slices.ContainsFunc(attrs, func(a slog.Attr) bool {
		return slices.Contains([]string{"part=consul", "part=notify", "check=origin"}, a.String())
	})
	return refusalLog{h.Handler.WithAttrs(attrs), h.loud || loud}
}

// runInDirectory calls run with dir, or with a temporary directory if dir is empty, and
// reports an orderly stop.
func runInDirectory(cmd *cobra.Command, dir, temporaryPrefix string, run func(dir string) error) (err error) {
	if dir == "" {
		if dir, err = os.MkdirTemp("", temporaryPrefix); err != nil {
			return fmt.Errorf("make a temporary data directory: %w", err)
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	if err = run(dir); err == nil {
		fmt.Fprintln(cmd.OutOrStdout(), "rollcall has stopped.")
	}
	return err
}

// printBanner says that the node is ready, and which commands to try first.
func printBanner(w io.Writer, addr string, cfg *config.Config) {
	endpoint := command.LocalEndpoint(addr)
	if cfg.Security.ServesTLS() {
		endpoint = command.WithHTTPS(endpoint)
	}
	environment := environmentFor(endpoint)
	printReady(w, endpoint, cfg.DataDir)
	fmt.Fprint(w, "In another terminal, hold a lease for as long as a command runs:\n\n")
	if file := cfg.Security.SecretFile; file != "" {
		fmt.Fprintf(w, "    export ROLLCALL_TOKEN=$(rollcall secret show admin-token --secret-file '%s')\n", strings.ReplaceAll(file, "'", `'\''`))
	}
	fmt.Fprintf(w, "    %srollcall run --service web --id web-1 -- sleep 60\n\n", environment)
	fmt.Fprintf(w, "and list the live leases:\n\n    %srollcall alive web\n", environment)
	if cfg.Security.SecretFile == "" {
		fmt.Fprintf(w, "    curl '%s/v1/alive?service=web'\n", endpoint)
	}
	fmt.Fprintln(w)
}

func printReady(w io.Writer, endpoint, dataDir string) {
	fmt.Fprintf(w, "rollcall is READY at %s (data in %s, Ctrl-C ends it)\n\n", endpoint, dataDir)
	fmt.Fprintf(w, "Open the dashboard: %s/\n\n", endpoint)
}

// environmentFor returns what must stand before a command so that it uses this endpoint.
func environmentFor(endpoint string) string {
	if endpoint == transport.DefaultEndpoint {
		return ""
	}
	return "ROLLCALL_ADDR=" + endpoint + " "
}
