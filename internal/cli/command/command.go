package command

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// Remote holds the flags that all subcommands of rollcall cluster share.
type Remote struct {
	Connection
	Output
}

func (c *Remote) NewCmd(use, short string, args cobra.PositionalArgs, run func(*cobra.Command, *Client, []string) error) *cobra.Command {
	cmd := &cobra.Command{
		Use:   use,
		Short: short,
		Args:  args,
		RunE: func(cmd *cobra.Command, args []string) error {
			r, err := c.OpenClient()
			if err != nil {
				return err
			}
			defer r.Close()
			return refusalToFailure(run(cmd, r, args))
		},
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	return cmd
}

// PrintDone prints the body of an answer with -o json, else a sentence.
func (c *Remote) PrintDone(cmd *cobra.Command, body []byte, err error, sentence string, args ...any) error {
	if err != nil {
		return err
	}
	if c.WantsJSON() {
		return render.PrintBody(cmd.OutOrStdout(), body)
	}
	fmt.Fprintf(cmd.OutOrStdout(), sentence, args...)
	return nil
}

// AddPreRun lets f run before the command, after all functions that were added
// earlier.
func AddPreRun(cmd *cobra.Command, f func(*cobra.Command) error) {
	earlier := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		if earlier != nil {
			if err := earlier(cmd, args); err != nil {
				return err
			}
		}
		return f(cmd)
	}
}

// RequireArgs returns a check that a command has minArgs to maxArgs arguments.
// The error shows usage, such as "ID [SERVICE]".
func RequireArgs(minArgs, maxArgs int, usage string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) >= minArgs && len(args) <= maxArgs {
			return nil
		}
		want := "no argument"
		if usage != "" {
			want = usage
		}
		return exit.Usagef("%s wants %s, got %s; see %s --help", Name(cmd), want, render.Count(uint64(len(args)), "argument"), cmd.CommandPath())
	}
}

// Name returns the path of a command without "rollcall", such as
// "mailbox ack": every error message begins with "rollcall:" already.
func Name(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

// RequireSubcommand makes cmd a parent that does nothing by itself: without a
// subcommand it prints its help. Wrong flags of cmd and of all commands below it
// become usage errors.
func RequireSubcommand(cmd *cobra.Command) {
	cmd.SetFlagErrorFunc(func(at *cobra.Command, err error) error {
		return exit.Usagef("%w; see %s --help", err, at.CommandPath())
	})
	cmd.Args = cobra.ArbitraryArgs
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return unknownCommandError(cmd, args[0])
		}
		cmd.SetOut(cmd.ErrOrStderr())
		_ = cmd.Help()
		return &exit.Error{Code: exit.Usage}
	}
}

func unknownCommandError(cmd *cobra.Command, name string) error {
	cmd.SuggestionsMinimumDistance = 2
	if near := cmd.SuggestionsFor(name); len(near) > 0 {
		return exit.Usagef("unknown command %q: did you mean %s?", name, strings.Join(near, " or "))
	}
	return exit.Usagef("unknown command %q; see %s --help", name, cmd.CommandPath())
}
