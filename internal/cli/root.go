// Package cli assembles the command line of rollcall. Each topic has a package below this
// one; package command holds what they share.
package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/access"
	"github.com/rollcall/rollcall/internal/cli/agent"
	"github.com/rollcall/rollcall/internal/cli/bench"
	"github.com/rollcall/rollcall/internal/cli/cluster"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/doctor"
	"github.com/rollcall/rollcall/internal/cli/incidents"
	"github.com/rollcall/rollcall/internal/cli/lease"
	"github.com/rollcall/rollcall/internal/cli/mail"
	"github.com/rollcall/rollcall/internal/cli/query"
	"github.com/rollcall/rollcall/internal/cli/server"
	"github.com/rollcall/rollcall/internal/cli/status"
	"github.com/rollcall/rollcall/internal/cli/supervise"
	"github.com/rollcall/rollcall/internal/sdk/transport"
	"github.com/rollcall/rollcall/internal/settings"
)

// Run runs one command line and returns its exit code. version is empty unless the linker
// has set it.
func Run(version string, args []string, stdout, stderr io.Writer) int {
	if len(args) > 0 && args[0] == supervise.WatchdogArg {
		return supervise.Watchdog(args[1:])
	}
	return command.Execute(NewRoot(versionText(version)), args, stdout, stderr)
}

// NewRoot returns the tree of all commands.
func NewRoot(version string) *cobra.Command {
	root := command.NewRoot(slices.Concat(
		server.Commands(version), agent.Commands(), lease.Commands(), query.Commands(), incidents.Commands(), mail.Commands(),
		access.Commands(), cluster.Commands(), doctor.Commands(), bench.Commands(), status.Commands(),
		[]*cobra.Command{newVersionCmd(version)},
	))
	root.Short = "A registry of who is alive, kept by a Raft cluster"
	root.Long = `rollcall is a registry of who is alive. Processes, devices or players hold leases and renew them. A Raft cluster
stores the leases and expires those that are not renewed within their TTL.

Commands find the cluster through ROLLCALL_ADDR (comma-separated endpoints, default ` + transport.DefaultEndpoint + `).
A secured cluster requires a token, in ROLLCALL_TOKEN or in the file that ROLLCALL_TOKEN_FILE names.
Exit codes: 0 success, 1 failure, 2 usage error, 3 not found or not alive, 4 no quorum, 75 lock not acquired, 76 lock lost.`
	root.Version = strings.TrimPrefix(versionLine(version), "rollcall ") // a template of our own would link text/template, and 6 MB with it
	root.PersistentPreRun = warnOfMistypedVariables
	root.SetUsageFunc(printUsage)
	addVerbHints(root)
	addGuessHints(root)
	return root
}

// warnOfMistypedVariables warns the user of a client command. A node logs its own warnings.
func warnOfMistypedVariables(cmd *cobra.Command, _ []string) {
	if cmd.Hidden || cmd.Flags().Lookup("log-format") != nil {
		return
	}
	for _, warning := range settings.VariableWarnings(false) {
		fmt.Fprintln(cmd.ErrOrStderr(), "rollcall:", warning)
	}
}
