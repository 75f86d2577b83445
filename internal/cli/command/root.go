// Package command holds what the commands of rollcall share: the flags for the connection and
// the output, the client, argument checks, shell completion and the reporting of errors.
package command

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/flagparse"
)

// NewRoot returns the command rollcall with these subcommands, their completions, and units
// for their flags.
func NewRoot(commands []*cobra.Command) *cobra.Command {
	root := &cobra.Command{Use: "rollcall", SilenceErrors: true, SilenceUsage: true}
	RequireSubcommand(root)
	root.AddCommand(commands...)
	addCompletions(root)
	flagparse.AcceptUnits(root)
	return root
}

// Execute runs one command line and returns its exit code. The first SIGINT or SIGTERM
// cancels the command's context; a second one ends the process.
func Execute(root *cobra.Command, args []string, out, errOut io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop)
	root.SetArgs(args)
	stdout := &errWriter{w: out}
	root.SetOut(stdout)
	root.SetErr(errOut)
	return ReportError(errOut, stdout.withWriteError(root.ExecuteContext(ctx)))
}
