// Command rollcall is the whole product in one binary: the server, the client
// commands, and the tools for operators. Each subcommand, or family of
// subcommands, has a file of its own.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/clientsdk"
)

func main() { os.Exit(runCommandLine(os.Args[1:], os.Stdout, os.Stderr)) }

// runCommandLine runs one command line and returns its exit code. The first
// SIGINT or SIGTERM cancels the command's context; a second one ends the process.
func runCommandLine(args []string, out, errOut io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)
	root := newRootCmd()
	root.SetArgs(args)
	stdout := &errWriter{w: out}
	root.SetOut(stdout)
	root.SetErr(errOut)
	return reportError(errOut, stdout.withWriteError(root.ExecuteContext(ctx)))
}

// discardSignal keeps a signal from ending the process until restore is called. Unlike
// signal.Ignore, it does not affect child processes.
func discardSignal(s os.Signal) (restore func()) {
	discarded := make(chan os.Signal, 1)
	signal.Notify(discarded, s)
	return func() { signal.Stop(discarded) }
}

func newRootCmd() *cobra.Command {
	root := &cobra.Command{
		Use:   "rollcall",
		Short: "A registry of who is alive, kept by a Raft cluster",
		Long: "rollcall is a registry of who is alive. Processes, devices or players hold leases and renew them. A Raft cluster\n" +
			"keeps the leases, ends silent ones on time, and never ends a lease that is renewed.\n\n" +
			"Commands find the cluster by ROLLCALL_ADDR (comma-separated endpoints, " + clientsdk.DefaultEndpoint + " unless set).\n" +
			"A cluster with a secret wants a token, in ROLLCALL_TOKEN or in the file that ROLLCALL_TOKEN_FILE names.\n" +
			"Exit codes: 0 done, 1 failed, 2 wrong usage, 3 not found or not alive, 4 no quorum.",
		Version:       strings.TrimPrefix(versionLine(), "rollcall "), // a template of our own would link text/template, and 6 MB with it
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	requireSubcommand(root)
	root.AddCommand(
		newDevCmd(), newServerCmd(), newRunCmd(),
		newAliveCmd(), newServicesCmd(), newWatchCmd(), newWhyCmd(), newHistoryCmd(),
		newRegisterCmd(), newHeartbeatCmd(), newLeaveCmd(), newDrainCmd(), newEvictCmd(),
		newSendCmd(), newRecvCmd(), newMailboxCmd(),
		newSecretCmd(), newTokenCmd(),
		newClusterCmd(), newDoctorCmd(), newBenchCmd(), newHealthcheckCmd(), newVersionCmd(),
	)
	addCompletions(root)
	acceptUnits(root)
	root.PersistentPreRun = warnOfMistypedVariables
	return root
}
