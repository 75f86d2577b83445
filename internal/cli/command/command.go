package command

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// Remote holds the flags of a command that sends requests to a cluster and prints the result.
type Remote struct {
	Connection
	Output
}

// RunFunc is the body of a command that sends requests to a cluster.
type RunFunc func(cmd *cobra.Command, r *Client, args []string) error

// FlagGroup is a set of flags that several commands share, such as [Consistency].
type FlagGroup interface{ AddFlags(*cobra.Command) }

// Bind adds the flags of c and of the groups to cmd, and makes cmd call run with an open
// client. It returns cmd.
func (c *Remote) Bind(cmd *cobra.Command, run RunFunc, groups ...FlagGroup) *cobra.Command {
	for _, group := range append([]FlagGroup{&c.Connection, &c.Output}, groups...) {
		group.AddFlags(cmd)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		r, err := c.OpenClient()
		if err != nil {
			return err
		}
		defer r.Close()
		return c.withNamesakes(cmd, r, args, run(cmd, r, args))
	}
	return cmd
}

// BindOperation is Bind for an operator's command. A node refuses some of these with
// invalid_request because of the state of the cluster. The same command may succeed later, so
// it exits with 1, not with 2 for wrong usage, and prints only the detail of the problem.
func (c *Remote) BindOperation(cmd *cobra.Command, run RunFunc, groups ...FlagGroup) *cobra.Command {
	return c.Bind(cmd, func(cmd *cobra.Command, r *Client, args []string) error {
		err := run(cmd, r, args)
		if problem, ok := errors.AsType[*wire.Problem](err); ok && problem.Code == wire.CodeInvalidRequest && problem.Reason != wire.ReasonPlainText {
			return errors.New(problem.Detail)
		}
		return err
	}, groups...)
}

// RefuseEmpty makes it a usage error to give one of these flags an empty value. That is most
// likely a shell variable that is not set, and ignoring it would widen what the command does.
func RefuseEmpty(cmd *cobra.Command, names ...string) {
	AddPreRun(cmd, func(cmd *cobra.Command) error {
		for _, name := range names {
			if f := cmd.Flags().Lookup(name); f.Changed && strings.Trim(f.Value.String(), "[]") == "" {
				return exit.Usagef("--%s is empty: give it a value, or leave it out", name)
			}
		}
		return nil
	})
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

// deriveArgs gives cmd and the commands below it, unless they have their own check, the
// arguments that Use names: "send ID [BODY]" takes one or two.
func deriveArgs(cmd *cobra.Command) {
	if cmd.Args == nil {
		_, usage, _ := strings.Cut(cmd.Use, " ")
		n := len(strings.Fields(usage))
		cmd.Args = RequireArgs(n-strings.Count(usage, "["), n, usage)
	}
	for _, sub := range cmd.Commands() {
		deriveArgs(sub)
	}
}

// Name returns the path of a command without "rollcall", such as
// "mailbox ack": every error message begins with "rollcall:" already.
func Name(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

// Group makes cmd a parent that does nothing by itself: without a subcommand it prints its
// help. It returns cmd.
func Group(cmd *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	cmd.AddCommand(subcommands...)
	addJSONFlag(cmd) // otherwise cobra would take the subcommand in "--json alive" for the flag's value
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return unknownCommandError(cmd, args[0])
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cmd.SetOut(cmd.ErrOrStderr())
		_ = cmd.Help()
		return &exit.Error{Code: exit.Usage}
	}
	return cmd
}
