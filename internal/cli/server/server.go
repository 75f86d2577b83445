// Package server holds the commands that run nodes in this process: server and dev.
package server

import (
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/node"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/settings"
)

// Commands returns the top-level commands of this package.
func Commands(version string) []*cobra.Command {
	return []*cobra.Command{newDevCmd(version), newServerCmd(version)}
}

func newServerCmd(version string) *cobra.Command {
	s := settings.Server{Node: config.Config{Version: version}}
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Run a node of a cluster",
		Long: `Run a node of a cluster. On SIGINT or SIGTERM it transfers leadership, leaves the cluster's gossip and stops; a second
signal stops it immediately. On SIGHUP it reloads the log level, the rate limits and the receivers from its configuration file.

Without --secret-file a node serves only its own machine, unless it gets --insecure.

Every flag is also an environment variable (--data-dir is ROLLCALL_DATA_DIR) and a key in the YAML file that
--config names. A flag overrides the variable, and the variable overrides the file.`,
		Example: "  rollcall secret new --out cluster.secret    # once; copy it to every node\n" +
			"  rollcall server --node-id n1 --data-dir /var/lib/rollcall --bootstrap-expect 3 --join n1,n2,n3 \\\n" +
			"    --http-addr :7700 --raft-addr :7701 --gossip-addr :7702 --advertise n1 --secret-file cluster.secret",
		SuggestFor: []string{"start", "serve"},
	}
	check := cmd.Flags().Bool("check-config", false, "validate the settings, print each with its source, and exit")
	hangups := make(chan os.Signal, 1)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *check {
			return settings.CheckConfig(cmd, &s)
		}
		return runWithLog(cmd, &s, s.NewLogger, func() error { return runServer(cmd, &s, hangups) })
	}
	s.AddFlags(cmd)
	addTestNotify(cmd, &s)
	catchHangups(cmd, hangups)
	return cmd
}

// addTestNotify adds the flag --test-notify. Call it after setting RunE.
func addTestNotify(cmd *cobra.Command, s *settings.Server) {
	test, run := cmd.Flags().Bool("test-notify", false, "send a test message to each receiver in these settings, and exit"), cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *test {
			return s.TestReceivers(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		}
		return run(cmd, args)
	}
}

func runServer(cmd *cobra.Command, s *settings.Server, hangups <-chan os.Signal) error {
	return runNode(cmd, s, s.NodeConfig(), hangups, func(n *node.Node) {
		s.Node.Logger.Info("ready", "http", n.HTTPAddr())
	})
}

// namePortOwner adds the process that holds the port to an "address already in
// use" error, if the system tells.
func namePortOwner(err error) error {
	var op *net.OpError
	if !errors.Is(err, syscall.EADDRINUSE) || !errors.As(err, &op) || op.Addr == nil {
		return err
	}
	_, port, splitErr := net.SplitHostPort(op.Addr.String())
	if splitErr != nil {
		return err
	}
	owner := portOwner(op.Addr.Network(), port)
	if owner == "" {
		return err
	}
	return fmt.Errorf("%w (port %s is held by %s)", err, port, owner)
}
