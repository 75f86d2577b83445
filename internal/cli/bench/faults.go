package bench

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/loadgen"
)

func newStormCmd() *cobra.Command {
	c := loadgen.StormDefaults()
	cmd := &cobra.Command{
		Use:   "storm",
		Short: "Measure how late leases expire when many fall silent at once",
		Long: "Register leases of one service, with address, tags and metadata, and renew all of them. Then stop renewing some at\n" +
			"once, and renew the others every third of their TTL. A watch reports each expiry. Lateness counts from one TTL\n" +
			"after the last renewal was sent, so the real value may be smaller. The command fails if a renewed lease expires, a\n" +
			"silent one expires before its TTL, or a silent one is neither expired nor held in time.",
		Example: "  rollcall bench storm --leases 10000\n" +
			"  rollcall bench storm --leases 1000000 --silent 100000 --ttl 30s -o json",
	}
	f := cmd.Flags()
	f.IntVar(&c.Leases, "leases", c.Leases, "how many leases to hold, 1 to 10000000")
	f.IntVar(&c.Silent, "silent", 0, "how many of the leases fall silent (default: all)")
	f.DurationVar(&c.TTL, "ttl", c.TTL, "TTL of the leases; must be long enough to renew all leases three times")
	f.Float64Var(&c.LiveRate, "live-rate", c.LiveRate, "heartbeats per second that are sent one by one for leases that stay alive; all others are sent in batches")
	f.IntVar(&c.Runs, "runs", c.Runs, runsUsage)
	f.DurationVar(&c.WaitTimeout, "patience", c.WaitTimeout, "timeout for the expiry of a lease, from the time when it was due")
	checkSilent := func(f *pflag.FlagSet) error {
		if c.Silent == 0 && f.Changed("silent") {
			return exit.Usagef("--silent must be more than 0")
		}
		return nil
	}
	return withScenario(cmd, &c, &c.Target, loadgen.RunStorm, printStorm, checkSilent, nonZero("leases", "ttl", "live-rate", "patience", "runs"))
}

func printStorm(p *report, r *loadgen.StormResult) {
	p.printf("%s of %s leases of TTL %s fell silent within %s; %s were ended within %s; the run took %.1f s after the last renewal%s\n",
		num(r.Silent), num(r.Leases), render.Milliseconds(r.TTLMS), formatMS(r.SilenceMS), num(r.Expired), formatMS(r.SpreadMS), r.Seconds, runsText(len(r.Runs)))
	p.latencies("END OF A LEASE", latencyRow("late, at most", r.Late), latencyRow("late, at least", r.LateLeast), latencyRow("late by its certificate", r.Overdue))
	printRuns(p, r.Runs, func(one loadgen.StormResult) []figure {
		figures := []figure{{"late, at most, p50", "%.0f ms", one.Late.P50}, {"late, at most, max", "%.0f ms", one.Late.Max}, {"grants a second", "%.0f", one.GrantsPerS}}
		if r.LiveBeats > 0 {
			figures = append(figures, figure{"heartbeat in the storm, p99", "%.1f ms", one.Storm.P99})
		}
		return figures
	})
	p.printf("\n%s grants at %s a second; %s single heartbeats of leases that stayed alive\n",
		num(r.Grants), num(r.GrantsPerS), num(r.LiveBeats))
	p.latencies("REQUEST", latencyRow("grant", r.GrantLatency),
		when(r.LiveBeats > 0, latencyRow("heartbeat before the storm", r.Calm)),
		when(r.LiveBeats > 0, latencyRow("heartbeat in the storm", r.Storm)))
	p.usage(r.Usage)
	p.printf("\nrenewed leases that ended %s, silent leases that ended early %s, silent leases that did not end %s\n", num(r.LiveDied), num(r.Early), num(r.Unexpired))
	p.note(r.LiveLate, unverifiedNote)
	p.note(r.Refused, "%s silent leases had ended before their last renewal: their lateness is not known\n")
	p.note(r.Held, "%s leases are HELD by the cluster's protection against mass expiry\n")
	p.note(r.Broken, "the watch was interrupted %s times, and lost events "+num(r.StartedOver)+" times\n")
	p.ending(r.ErrorCodes, r.LeasesLeft, r.Interrupted)
}

const unverifiedNote = "%s leases ended because the driver did not renew them within their TTL; they are not counted as errors\n"

func newFailoverCmd() *cobra.Command {
	c := loadgen.FailoverDefaults()
	cmd := &cobra.Command{
		Use:   "failover",
		Short: "Measure how long writes fail after the leader is killed or falls silent",
		Long: "Start three nodes on loopback with their data in a temporary directory, and kill the leader repeatedly, as kill -9\n" +
			"does, while clients write. At the end of each round all three nodes are ready, and the command reads back from the\n" +
			"leader what was written. It fails if an acknowledged write is lost or a renewed lease expired. The nodes stop with the\n" +
			"command, and their data is removed.\n\n" +
			"Followers notice a killed leader by its closed port. With --silent the leader is paused instead, like a machine that\n" +
			"loses its power or network, so they wait for the election timeout.",
		Example: "  rollcall bench failover --rounds 10\n" +
			"  rollcall bench failover --silent --leases 100000 -o json",
	}
	f := cmd.Flags()
	f.IntVar(&c.Rounds, "rounds", c.Rounds, "how many times to kill the leader, 1 to 1000")
	f.BoolVar(&c.Silent, "silent", false, "pause the leader with SIGSTOP, and kill it only after it was replaced; not on Windows")
	f.IntVar(&c.Leases, "leases", c.Leases, "how many leases to hold meanwhile, 1 to 1000000")
	f.DurationVar(&c.TTL, "ttl", c.TTL, "TTL of the leases")
	f.DurationVar(&c.Steady, "steady", c.Steady, "how long to write before each kill")
	f.DurationVar(&c.WaitTimeout, "patience", c.WaitTimeout, "timeout for the first write after a kill, and for a node to become ready")
	f.StringArrayVar(&c.ServerArgs, "server-arg", nil, "another argument for rollcall server; may be repeated")
	var out command.Output
	out.AddFlags(cmd)
	cmd.Args = command.RequireArgs(0, 0, "")
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if err := nonZero("rounds", "leases", "ttl", "steady", "patience")(f); err != nil {
			return err
		}
		if c.Binary, err = os.Executable(); err != nil {
			return fmt.Errorf("find the path of this program, which runs the nodes: %w", err)
		}
		c.Prefix = randomPrefix()
		return runScenario(cmd, &out, &c, &c.Watch, loadgen.RunFailover, printFailover)
	}
	return cmd
}

func printFailover(p *report, r *loadgen.FailoverResult) {
	p.printf("%d leaders %s in %.1f s in a cluster of three nodes, with %s leases of TTL %s\n\n",
		len(r.Rounds), cmp.Or(when(r.Silent, "silenced"), "killed"), r.Seconds, num(r.Leases), render.Milliseconds(r.TTLMS))
	reached := func(ms float64) string { return when(ms > 0, formatMS(ms)) } // 0: the round ended before that point
	var rows []row
	for i, round := range r.Rounds {
		rows = append(rows, row{
			fmt.Sprint(i + 1), round.Killed, reached(round.FirstCommit), reached(round.Gap), reached(round.Ready),
			num(round.RenewalsLost + round.GrantsLost), num(round.LeasesEnded),
		})
	}
	rows = append(rows,
		row{"median", "", reached(r.FirstCommit.Median), reached(r.Gap.Median), reached(r.Ready.Median), "", ""},
		row{"worst", "", reached(r.FirstCommit.Worst), reached(r.Gap.Worst), reached(r.Ready.Worst), num(r.RenewalsLost + r.GrantsLost), num(r.LeasesEnded)})
	p.table(row{"ROUND", "KILLED", "FIRST COMMIT", "LONGEST GAP", "READY AGAIN", "LOST", "ENDED"}, rows...)
	p.printf("\nacknowledged meanwhile: %s grants, %s renewals\n", num(r.Grants), num(r.Renewals))
	p.note(r.Unverified, unverifiedNote)
	p.ending(r.ErrorCodes, 0, r.Interrupted)
}

func newSoakCmd() *cobra.Command {
	c := loadgen.SoakDefaults()
	cmd := &cobra.Command{
		Use:   "soak",
		Short: "Run a mixed load for a long time, and check that the nodes do not grow",
		Long: "Renew leases at a fixed rate. Meanwhile other leases fall silent and come back, watchers follow them, messages are sent\n" +
			"and read, and leases are listed. The command samples each node's resource usage, and compares the median of the last third\n" +
			"of the run with the median of the first. Goroutines, open files, heap in use and resident memory may grow by --growth, or by\n" +
			"50 goroutines, 20 files, 16 MiB and 32 MiB, whichever is more. With --file-growth there is such a limit for raft.db\n" +
			"and state.db, too, which may grow by 32 MiB and 4 MiB in any case. Use it only if the nodes keep so few events and\n" +
			"messages that the files reach their full size within the first third.\n\n" +
			"The command fails if a figure grows by more or cannot be evaluated, if a node was restarted or does not respond at the\n" +
			"end, if an acknowledged write was lost, if a renewed lease expired, or if a silent one did not.",
		Example: "  rollcall bench soak --duration 1h --rate 2000 --leases 5000\n" +
			"  rollcall bench soak --duration 24h --every 1m --growth 0.1 -o json",
	}
	f := cmd.Flags()
	f.DurationVar(&c.Duration, "duration", c.Duration, "how long to run; at least three times --every")
	f.IntVar(&c.Leases, "leases", c.Leases, "how many leases to renew all the time")
	f.Float64Var(&c.Rate, "rate", c.Rate, "heartbeats per second for these leases, sent one by one; enough for at least three of each lease within its TTL")
	f.DurationVar(&c.TTL, "ttl", c.TTL, "TTL of the leases")
	f.IntVar(&c.Flappers, "flappers", c.Flappers, "how many leases fall silent and come back; -1 for none")
	f.IntVar(&c.Watchers, "watchers", c.Watchers, "how many watches follow the leases of --flappers; -1 for none")
	f.Float64Var(&c.Mail, "mail", c.Mail, "messages per second, in bursts of five seconds; -1 for none")
	f.Float64Var(&c.Lists, "lists", c.Lists, "list requests per second for the renewed leases; -1 for none")
	f.DurationVar(&c.Every, "every", c.Every, "time between two samples of the nodes' resource usage")
	f.Float64Var(&c.Growth, "growth", c.Growth, "by how much memory, goroutines and open files may grow; 0.3 is 30 %")
	f.Float64Var(&c.Files, "file-growth", 0, "by how much raft.db and state.db may grow; 0 for no limit")
	checkOptional := func(f *pflag.FlagSet) error {
		if err := nonZero("flappers", "watchers", "mail", "lists")(f); err != nil {
			return exit.Usagef("%v, or -1 for none", err)
		}
		return nil
	}
	return withScenario(cmd, &c, &c.Target, loadgen.RunSoak, printSoak, nonZero("duration", "leases", "rate", "ttl", "every", "growth"), checkOptional)
}

func printSoak(p *report, r *loadgen.SoakResult) {
	p.printf("%s leases renewed %s times (%s a second) in %.0f s; %s silent leases ended, %s events, %s messages, %s lists\n",
		num(r.Leases), num(r.Renewals), num(r.RenewalsPerS), r.Seconds,
		num(r.Flaps), num(r.Events), num(r.Delivered), num(r.Lists))
	p.latencies("REQUEST", latencyRow("heartbeat", r.Latency))
	printGrowth(p, r)
	p.printf("\nrenewals lost %s, renewed leases that ended %s, silent leases that ended early %s, silent leases that did not end %s\n",
		num(r.RenewalsLost), num(r.LiveDied), num(r.FlappedEarly), num(r.Unexpired))
	p.note(r.Unverified, unverifiedNote)
	p.printf("events repeated or out of order %s, watches interrupted %s; incomplete lists %s; messages lost or altered %s\n",
		num(r.Disordered), num(r.Broken), num(r.ListsWrong), num(r.Total()))
	p.ending(r.ErrorCodes, r.LeasesLeft, r.Interrupted)
}

// printGrowth prints what each node used at the beginning and at the end.
func printGrowth(p *report, r *loadgen.SoakResult) {
	p.printf("\nmedians of %s samples; figures that are judged may grow by %.0f %%%s\n\n", num(r.Samples), 100*r.Growth,
		when(r.Files != 0, fmt.Sprintf(", files by %.0f %%", 100*r.Files)))
	var rows []row
	for _, n := range r.Nodes {
		for _, f := range n.Figures {
			name, inBytes := strings.CutSuffix(f.Name, "_bytes")
			amount := num[float64]
			if inBytes {
				amount = formatMB
			}
			verdict := cmp.Or(when(f.Exceeded, "TOO MUCH"), when(f.Flat, "yes"), "no")
			rows = append(rows, row{n.Endpoint, name, amount(f.First), amount(f.Last), fmt.Sprintf("%.1f %%", 100*f.Growth), verdict})
		}
	}
	p.table(row{"NODE", "FIGURE", "FIRST THIRD", "LAST THIRD", "GREW BY", "JUDGED"}, rows...)
	for _, n := range r.Nodes {
		if n.Missing > 0 || n.Restarts > 0 {
			p.printf("%s: %d samples are missing, %d restarts\n", n.Endpoint, n.Missing, n.Restarts)
		}
		if n.Dead {
			p.printf("%s: DID NOT RESPOND AT THE END\n", n.Endpoint)
		}
		if len(n.Unevaluated) > 0 {
			p.printf("%s: could not be evaluated: %s\n", n.Endpoint, strings.Join(n.Unevaluated, ", "))
		}
	}
}
