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

	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
)

// NewRoot returns the command rollcall with these subcommands. It gives all of them argument
// checks, completions, units for their flags, and usage errors for wrong flags.
func NewRoot(commands []*cobra.Command) *cobra.Command {
	root := Group(&cobra.Command{Use: "rollcall", SilenceErrors: true, SilenceUsage: true}, commands...)
	root.SetFlagErrorFunc(func(at *cobra.Command, err error) error {
		// In "rm web-1 --ns shop" the mistake is the command, not the flag.
		if args := at.Flags().Args(); at.HasSubCommands() && len(args) > 0 {
			if err := at.ValidateArgs(args); err != nil {
				return err
			}
		}
		return exit.Usagef("%w; see %s --help", err, at.CommandPath())
	})
	deriveArgs(root)
	addCompletions(root)
	acceptNamespace(root)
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
