// Package bench holds the command bench: the flags and reports of the load generator.
package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/loadgen"
	"github.com/rollcall/rollcall/internal/sdk/credentials"
)

// Commands returns the top-level commands of this package.
func Commands() []*cobra.Command {
	cmd := newRenewCmd("bench")
	cmd.Short = "Measure how fast a cluster is"
	cmd.Long += "\nPlain bench is the same as bench renew. The other subcommands create other loads, compare results, or calculate the\ncapacity of a cluster."
	cmd.AddCommand(newRenewCmd("renew"), newGrantCmd(), newWatchCmd(), newSnapshotsCmd(), newMailCmd(), newIdleCmd(), newPresenceCmd(),
		newListCmd(), newStormCmd(), newFailoverCmd(), newSoakCmd(), newCompareCmd(), newScaleCmd())
	return []*cobra.Command{cmd}
}

const runsUsage = "how many times to measure, 1 to 100; with several runs the figures are medians"

// result is the result of a scenario. It has failed if the cluster broke a promise.
type result interface{ Failed() error }

// flagCheck returns a usage error if the flags are wrong.
type flagCheck func(*pflag.FlagSet) error

// nonZero refuses 0 for the named flags, for which the load generator would use its
// defaults.
func nonZero(names ...string) flagCheck {
	return func(f *pflag.FlagSet) error {
		for _, name := range names {
			if slices.Contains([]string{"0", "-0", "0s"}, f.Lookup(name).Value.String()) {
				last := len(names) - 1
				return exit.Usagef("--%s and --%s must be more than 0", strings.Join(names[:last], ", --"), names[last])
			}
		}
		return nil
	}
}

// withScenario makes cmd run a scenario against a cluster. It adds the flags that all such
// commands share, from which it fills target, a part of cfg.
func withScenario[C any, R result](
	cmd *cobra.Command, cfg *C, target *loadgen.Target, run func(context.Context, C) (R, error), print func(*report, R), checks ...flagCheck,
) *cobra.Command {
	var (
		connection command.Connection
		out        command.Output
	)
	connection.AddFlags(cmd)
	out.AddFlags(cmd)
	endpoints := cmd.Flags().StringSlice("endpoints", nil, "endpoints to spread the connections over (default: those of --addr)")
	cmd.Args = command.RequireArgs(0, 0, "")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		for _, check := range checks {
			if err := check(cmd.Flags()); err != nil {
				return err
			}
		}
		connection.SettleNamespace(cmd.Context()) // the load generator has its own connections
		config := connection.ClientConfig()
		if endpoints := command.TrimAll(*endpoints); len(endpoints) > 0 {
			config.Endpoints = endpoints
		}
		resolved, err := credentials.Of(config)
		if err != nil {
			return &exit.Error{Code: exit.Usage, Err: err}
		}
		*target = loadgen.Target{
			Endpoints: resolved.Endpoints(), Token: resolved.Token(), TLS: resolved.TLSConfig,
			NS: connection.Namespace(), Prefix: randomPrefix(), Timeout: connection.Timeout,
		}
		return runScenario(cmd, &out, cfg, &target.Watch, run, print)
	}
	return cmd
}

// randomPrefix returns a random prefix for the ids of a run, so that two runs at the
// same time do not disturb each other.
func randomPrefix() string { return "bench-" + strings.ToLower(rand.Text()[:8]) + "-" }

// runScenario runs a scenario, prints its progress on standard error through watch, a
// field of cfg, and then prints its result.
func runScenario[C any, R result](
	cmd *cobra.Command, out *command.Output, cfg *C, watch *func(loadgen.Progress), run func(context.Context, C) (R, error), print func(*report, R),
) error {
	bar := newProgress(cmd.ErrOrStderr(), render.IsTerminal(cmd.ErrOrStderr()))
	*watch = bar.update
	r, err := run(cmd.Context(), *cfg)
	bar.finish()
	if errors.Is(err, loadgen.ErrConfig) {
		return &exit.Error{Code: exit.Usage, Err: err}
	}
	if err != nil {
		return err
	}
	return errors.Join(printResult(cmd.OutOrStdout(), out.WantsJSON(), r, print), r.Failed())
}
