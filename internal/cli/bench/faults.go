package bench

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/tools/loadgen"
)

// benchStormCommand is rollcall bench storm.
type benchStormCommand struct {
	benchTarget
	config loadgen.StormConfig
}

func newBenchStormCmd() *cobra.Command {
	var c benchStormCommand
	d := loadgen.StormDefaults()
	cmd := &cobra.Command{
		Use:   "storm",
		Short: "Measure how late the cluster ends leases when many fall silent at once",
		Long: "Register leases of one service, with address, tags and metadata, and renew all of them. Then stop renewing some at\n" +
			"once, and renew the others every third of their TTL. A watch tells when each lease ends. Lateness counts from one TTL\n" +
			"after the last renewal was sent, so the real value may be smaller. The command fails if a renewed lease ends, a\n" +
			"silent one ends before its TTL, or a silent one is neither ended nor held in time.",
		Example: "  rollcall bench storm --leases 10000\n" +
			"  rollcall bench storm --leases 1000000 --silent 100000 --ttl 30s -o json",
		Args: command.RequireArgs(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error { return c.runStorm(cmd) },
	}
	c.benchTarget.addFlags(cmd)
	f := cmd.Flags()
	f.IntVar(&c.config.Leases, "leases", d.Leases, "how many leases to hold, 1 to 10000000")
	f.IntVar(&c.config.Silent, "silent", 0, "how many of the leases fall silent (default: all)")
	f.DurationVar(&c.config.TTL, "ttl", d.TTL, "TTL of the leases; must be long enough to renew all leases three times")
	f.Float64Var(&c.config.LiveRate, "live-rate", d.LiveRate, "heartbeats a second that are sent one by one for leases that stay alive; all others are sent in batches")
	f.IntVar(&c.config.Runs, "runs", d.Runs, runsUsage)
	f.DurationVar(&c.config.Patience, "patience", d.Patience, "how long to wait for the end of a lease after it was due")
	return cmd
}

func (c *benchStormCommand) runStorm(cmd *cobra.Command) error {
	if c.config.Silent == 0 && cmd.Flags().Changed("silent") {
		return exit.Usagef("--silent must be more than 0")
	}
	if c.config.Leases == 0 || c.config.TTL == 0 || c.config.LiveRate == 0 || c.config.Patience == 0 || c.config.Runs == 0 {
		return exit.Usagef("--leases, --ttl, --live-rate, --patience and --runs must be more than 0")
	}
	return runLoad(cmd, &c.benchTarget, func(t loadgen.Target) (*loadgen.StormResult, error) {
		c.config.Target = t
		return loadgen.RunStorm(cmd.Context(), c.config)
	}, printBenchStorm)
}

func printBenchStorm(w io.Writer, r *loadgen.StormResult) error {
	fmt.Fprintf(w, "%s of %s leases of TTL %s fell silent within %s; %s were ended within %s; the run took %s after the last renewal%s\n\n",
		formatNumber(int64(r.Silent)), formatNumber(int64(r.Leases)), render.Milliseconds(r.TTLMS), formatMS(r.SilenceMS), formatNumber(r.Buried), formatMS(r.SpreadMS), formatSeconds(r.Seconds), runsText(len(r.Runs)))
	t := newLatencyTable(w, "END OF A LEASE")
	addLatencyRow(t, "late, at most", r.Late)
	addLatencyRow(t, "late, at least", r.LateLeast)
	addLatencyRow(t, "late by its certificate", r.Overdue)
	if err := errors.Join(t.Print(), printRuns(w, stormFigures(r))); err != nil {
		return err
	}
	if err := printStormLife(w, r); err != nil {
		return err
	}
	fmt.Fprintf(w, "\nrenewed leases that ended %s, silent leases that ended early %s, silent leases that did not end %s\n", formatNumber(r.LiveDied), formatNumber(r.Early), formatNumber(r.Unburied))
	printUnverified(w, r.LiveLate)
	if r.Refused > 0 {
		fmt.Fprintf(w, "%s silent leases had ended before their last renewal: their lateness is not known\n", formatNumber(r.Refused))
	}
	if r.Held > 0 {
		fmt.Fprintf(w, "%s leases are HELD by the cluster's protection against mass expiry\n", formatNumber(r.Held))
	}
	if r.Broken > 0 {
		fmt.Fprintf(w, "the watch was interrupted %s times, and lost events %s times\n", formatNumber(r.Broken), formatNumber(r.Anew))
	}
	printErrors(w, r.ErrorCodes)
	printLeasesLeft(w, r.LeasesLeft)
	printInterrupted(w, r.Interrupted)
	return nil
}

// printStormLife prints how the requests of the other leases fared, and what the
// nodes used.
func printStormLife(w io.Writer, r *loadgen.StormResult) error {
	fmt.Fprintf(w, "\n%s grants at %s a second; %s single heartbeats of leases that stayed alive\n\n",
		formatNumber(r.Grants), formatNumber(int64(r.GrantsPerS)), formatNumber(r.LiveBeats))
	t := newLatencyTable(w, "REQUEST")
	addLatencyRow(t, "grant", r.GrantLatency)
	if r.LiveBeats > 0 {
		addLatencyRow(t, "heartbeat before the storm", r.Calm)
		addLatencyRow(t, "heartbeat in the storm", r.Storm)
	}
	return errors.Join(t.Print(), printUsage(w, r.Usage))
}

func formatSeconds(s float64) string { return fmt.Sprintf("%.1f s", s) }

func stormFigures(r *loadgen.StormResult) []figure {
	figures := []figure{
		newFigure("late, at most, p50", r.Runs, func(one loadgen.StormResult) float64 { return one.Late.P50 }, "%.0f ms"),
		newFigure("late, at most, max", r.Runs, func(one loadgen.StormResult) float64 { return one.Late.Max }, "%.0f ms"),
		newFigure("grants a second", r.Runs, func(one loadgen.StormResult) float64 { return one.GrantsPerS }, "%.0f"),
	}
	if r.LiveBeats > 0 {
		figures = append(figures, newFigure("heartbeat in the storm, p99", r.Runs, func(one loadgen.StormResult) float64 { return one.Storm.P99 }, "%.1f ms"))
	}
	return figures
}

// benchFailoverCommand is rollcall bench failover.
type benchFailoverCommand struct {
	command.Output
	config loadgen.FailoverConfig
}

func newBenchFailoverCmd() *cobra.Command {
	var c benchFailoverCommand
	d := loadgen.FailoverDefaults()
	cmd := &cobra.Command{
		Use:   "failover",
		Short: "Measure for how long writes fail after the leader is killed",
		Long: "Start three nodes on loopback with their data in a temporary directory, and kill the leader again and again, as kill -9\n" +
			"does, while clients write. At the end of each round all three nodes are ready, and the command reads back from the\n" +
			"leader what was written. It fails if an acknowledged write is lost or a renewed lease ended. The nodes end with the\n" +
			"command, and their data is removed.",
		Example: "  rollcall bench failover --rounds 10\n" +
			"  rollcall bench failover --leases 100000 --server-arg --raft-multiplier=2 -o json",
		Args: command.RequireArgs(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error { return c.runFailover(cmd) },
	}
	c.Output.AddFlags(cmd)
	f := cmd.Flags()
	f.IntVar(&c.config.Rounds, "rounds", d.Rounds, "how often to kill the leader, 1 to 1000")
	f.IntVar(&c.config.Leases, "leases", d.Leases, "how many leases to hold meanwhile, 1 to 1000000")
	f.DurationVar(&c.config.TTL, "ttl", d.TTL, "TTL of the leases")
	f.DurationVar(&c.config.Steady, "steady", d.Steady, "how long to write before each kill")
	f.DurationVar(&c.config.Patience, "patience", d.Patience, "how long to wait for the first write after a kill, and for a node to become ready")
	f.StringArrayVar(&c.config.ServerArgs, "server-arg", nil, "another argument for rollcall server; may be repeated")
	return cmd
}

func (c *benchFailoverCommand) runFailover(cmd *cobra.Command) error {
	d := &c.config
	if d.Rounds == 0 || d.Leases == 0 || d.TTL == 0 || d.Steady == 0 || d.Patience == 0 {
		return exit.Usagef("--rounds, --leases, --ttl, --steady and --patience must be more than 0")
	}
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find the path of this program, which runs the nodes: %w", err)
	}
	d.Binary, d.Bind, d.Prefix = self, command.EndChildWithParent, benchPrefix()
	return runWithProgress(cmd, &c.Output, func(watch func(loadgen.Progress)) (*loadgen.FailoverResult, error) {
		d.Watch = watch
		return loadgen.RunFailover(cmd.Context(), *d)
	}, printBenchFailover)
}

func printBenchFailover(w io.Writer, r *loadgen.FailoverResult) error {
	fmt.Fprintf(w, "%d leaders killed in %.1f s in a cluster of three nodes, with %s leases of TTL %s\n\n",
		len(r.Rounds), r.Seconds, formatNumber(int64(r.Leases)), render.Milliseconds(r.TTLMS))
	t := render.NewTable(w, "ROUND", "KILLED", "FIRST COMMIT", "LONGEST GAP", "READY AGAIN", "LOST", "ENDED")
	for i, round := range r.Rounds {
		t.AddRow(fmt.Sprint(i+1), round.Killed, formatReached(round.FirstCommit), formatReached(round.Gap), formatReached(round.Ready),
			formatNumber(round.RenewalsLost+round.GrantsLost), formatNumber(round.LeasesEnded))
	}
	t.AddRow("median", "", formatReached(r.FirstCommit.Median), formatReached(r.Gap.Median), formatReached(r.Ready.Median), "", "")
	t.AddRow("worst", "", formatReached(r.FirstCommit.Worst), formatReached(r.Gap.Worst), formatReached(r.Ready.Worst),
		formatNumber(r.RenewalsLost+r.GrantsLost), formatNumber(r.LeasesEnded))
	err := t.Print()
	fmt.Fprintf(w, "\nacknowledged meanwhile: %s grants, %s renewals\n", formatNumber(r.Grants), formatNumber(r.Renewals))
	printUnverified(w, r.Unverified)
	printErrors(w, r.ErrorCodes)
	printInterrupted(w, r.Interrupted)
	return err
}

// formatReached formats a time in milliseconds, or returns "" for 0: the round ended
// before that point was reached.
func formatReached(v float64) string {
	if v == 0 {
		return ""
	}
	return formatMS(v)
}

// benchSoakCommand is rollcall bench soak.
type benchSoakCommand struct {
	benchTarget
	config loadgen.SoakConfig
}

func newBenchSoakCmd() *cobra.Command {
	var c benchSoakCommand
	d := loadgen.SoakDefaults()
	cmd := &cobra.Command{
		Use:   "soak",
		Short: "Run a mixed load for a long time, and check that the nodes do not grow",
		Long: "Renew leases at a fixed rate. Meanwhile other leases fall silent and come back, watchers follow them, messages are sent\n" +
			"and read, and leases are listed. The command samples what each node uses, and compares the median of the last third\n" +
			"of the run with that of the first. Goroutines, open files, heap in use and resident memory may grow by --growth, or by\n" +
			"50 goroutines, 20 files, 16 MiB and 32 MiB, whichever is more. With --file-growth there is such a limit for raft.db\n" +
			"and state.db, too, which may grow by 32 MiB and 4 MiB in any case. Use it only if the nodes keep so few events and\n" +
			"messages that the files reach their full size within the first third.\n\n" +
			"The command fails if a figure grows by more or cannot be judged, if a node was restarted or does not answer at the\n" +
			"end, if something acknowledged was lost, if a renewed lease ended, or if a silent one did not.",
		Example: "  rollcall bench soak --duration 1h --rate 2000 --leases 5000\n" +
			"  rollcall bench soak --duration 24h --every 1m --growth 0.1 -o json",
		Args: command.RequireArgs(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error { return c.runSoak(cmd) },
	}
	c.benchTarget.addFlags(cmd)
	f := cmd.Flags()
	f.DurationVar(&c.config.Duration, "duration", d.Duration, "how long to run; at least three times --every")
	f.IntVar(&c.config.Leases, "leases", d.Leases, "how many leases to renew all the time")
	f.Float64Var(&c.config.Rate, "rate", d.Rate, "heartbeats a second for these leases, sent one by one; enough for at least three of each lease within its TTL")
	f.DurationVar(&c.config.TTL, "ttl", d.TTL, "TTL of the leases")
	f.IntVar(&c.config.Flappers, "flappers", d.Flappers, "how many leases fall silent and come back; -1 for none")
	f.IntVar(&c.config.Watchers, "watchers", d.Watchers, "how many watches follow the leases of --flappers; -1 for none")
	f.Float64Var(&c.config.Mail, "mail", d.Mail, "messages a second, in bursts of five seconds; -1 for none")
	f.Float64Var(&c.config.Lists, "lists", d.Lists, "how often a second to list the leases that are renewed; -1 for never")
	f.DurationVar(&c.config.Every, "every", d.Every, "time between two samples of what the nodes use")
	f.Float64Var(&c.config.Growth, "growth", d.Growth, "by how much memory, goroutines and open files may grow; 0.3 is 30 %")
	f.Float64Var(&c.config.Files, "file-growth", 0, "by how much raft.db and state.db may grow; 0 for no limit")
	return cmd
}

func (c *benchSoakCommand) runSoak(cmd *cobra.Command) error {
	d := &c.config
	if d.Duration == 0 || d.Leases == 0 || d.Rate == 0 || d.TTL == 0 || d.Every == 0 || d.Growth == 0 {
		return exit.Usagef("--duration, --leases, --rate, --ttl, --every and --growth must be more than 0")
	}
	if d.Flappers == 0 || d.Watchers == 0 || d.Mail == 0 || d.Lists == 0 {
		return exit.Usagef("--flappers, --watchers, --mail and --lists must be more than 0, or -1 for none")
	}
	return runLoad(cmd, &c.benchTarget, func(t loadgen.Target) (*loadgen.SoakResult, error) {
		d.Target = t
		return loadgen.RunSoak(cmd.Context(), *d)
	}, printBenchSoak)
}

func printBenchSoak(w io.Writer, r *loadgen.SoakResult) error {
	fmt.Fprintf(w, "%s leases renewed %s times (%s a second) in %.0f s; %s silent leases ended, %s events, %s messages, %s lists\n\n",
		formatNumber(int64(r.Leases)), formatNumber(r.Renewals), formatNumber(int64(r.RenewalsPerS)), r.Seconds,
		formatNumber(r.Flaps), formatNumber(r.Events), formatNumber(r.Delivered), formatNumber(r.Lists))
	t := newLatencyTable(w, "REQUEST")
	addLatencyRow(t, "heartbeat", r.Latency)
	if err := t.Print(); err != nil {
		return err
	}
	if err := printGrowth(w, r); err != nil {
		return err
	}
	fmt.Fprintf(w, "\nrenewals lost %s, renewed leases that ended %s, silent leases that ended early %s, silent leases that did not end %s\n",
		formatNumber(r.RenewalsLost), formatNumber(r.LiveDied), formatNumber(r.FlappedEarly), formatNumber(r.Unburied))
	printUnverified(w, r.Unverified)
	fmt.Fprintf(w, "events repeated or out of order %s, watches interrupted %s; incomplete lists %s; messages lost or altered %s\n",
		formatNumber(r.Disordered), formatNumber(r.Broken), formatNumber(r.ListsWrong), formatNumber(r.Lost+r.Twice+r.Altered+r.Strange+r.Unsorted+r.Gaps))
	printErrors(w, r.ErrorCodes)
	printLeasesLeft(w, r.LeasesLeft)
	printInterrupted(w, r.Interrupted)
	return nil
}

// printGrowth prints what each node used at the beginning and at the end.
func printGrowth(w io.Writer, r *loadgen.SoakResult) error {
	fmt.Fprintf(w, "\nmedians of %s samples; figures that are judged may grow by %.0f %%%s\n\n", formatNumber(int64(r.Samples)), 100*r.Growth, fileGrowthText(r.Files))
	t := render.NewTable(w, "NODE", "FIGURE", "FIRST THIRD", "LAST THIRD", "GREW BY", "JUDGED")
	for _, n := range r.Nodes {
		for _, f := range n.Figures {
			t.AddRow(n.Endpoint, strings.TrimSuffix(f.Name, "_bytes"), formatAmount(f.Name, f.First), formatAmount(f.Name, f.Last), fmt.Sprintf("%.1f %%", 100*f.Growth), verdictText(f))
		}
	}
	if err := t.Print(); err != nil {
		return err
	}
	for _, n := range r.Nodes {
		if n.Missing > 0 || n.Restarts > 0 {
			fmt.Fprintf(w, "%s: %d samples are missing, %d restarts\n", n.Endpoint, n.Missing, n.Restarts)
		}
		if n.Dead {
			fmt.Fprintf(w, "%s: DID NOT ANSWER AT THE END\n", n.Endpoint)
		}
		if len(n.Unjudged) > 0 {
			fmt.Fprintf(w, "%s: could not be judged: %s\n", n.Endpoint, strings.Join(n.Unjudged, ", "))
		}
	}
	return nil
}

func fileGrowthText(bound float64) string {
	if bound == 0 {
		return ""
	}
	return fmt.Sprintf(", files by %.0f %%", 100*bound)
}

func formatAmount(name string, n float64) string {
	if strings.HasSuffix(name, "_bytes") {
		return formatMB(n)
	}
	return formatNumber(int64(n))
}

func verdictText(f loadgen.Figure) string {
	switch {
	case f.Exceeded:
		return "TOO MUCH"
	case f.Flat:
		return "yes"
	default:
		return "no"
	}
}
