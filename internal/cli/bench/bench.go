// Package bench holds the command bench: the flags and reports of the load generator.
package bench

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/tools/loadgen"
)

// Commands returns the top-level commands of this package.
func Commands() []*cobra.Command {
	return []*cobra.Command{newBenchCmd()}
}

// benchCommand is rollcall bench and rollcall bench renew, which do the same. The
// other subcommands of rollcall bench create other loads.
type benchCommand struct {
	benchTarget
	config loadgen.Config
}

func newBenchCmd() *cobra.Command {
	cmd := newBenchRenewCmd("bench")
	cmd.Short = "Measure how fast a cluster is"
	cmd.Long += "\nPlain bench is the same as bench renew. The other subcommands create other loads, compare results, or work out what\na cluster can carry."
	cmd.AddCommand(newBenchRenewCmd("renew"), newBenchGrantCmd(), newBenchWatchCmd(), newBenchMailCmd(), newBenchIdleCmd(),
		newBenchListCmd(), newBenchStormCmd(), newBenchFailoverCmd(), newBenchSoakCmd(), newBenchCompareCmd(), newBenchScaleCmd())
	return cmd
}

// newBenchRenewCmd returns the command that renews leases. It has two names: bench
// and bench renew.
func newBenchRenewCmd(use string) *cobra.Command {
	var c benchCommand
	cmd := &cobra.Command{
		Use:   use,
		Short: "Measure how fast the cluster renews leases",
		Long: "Register leases, renew them for a while over keep-alive connections, and print how fast that was. Each connection\n" +
			"sends its next request when the last one was answered. With --rate requests are sent on a fixed schedule instead, and\n" +
			"latency counts from the time when a request was due. Progress goes to standard error, the result to standard output.\n" +
			"Ctrl-C ends the run early and prints the result so far. The leases are ended afterwards.\n" +
			"A secured cluster needs a token: rollcall token create --role gateway --id 'bench*'.",
		Example: "  rollcall bench --leases 100000 --workers 512 --duration 30s \\\n" +
			"    --endpoints http://127.0.0.1:7700,http://127.0.0.1:7710,http://127.0.0.1:7720\n" +
			"  rollcall bench renew --mode batch --batch 1000 --codec binary --runs 5 -o json\n" +
			"  rollcall bench renew --mode session --workers 64 --pipeline 100 --rate 50000",
		Args: command.RequireArgs(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error { return c.runRenew(cmd) },
	}
	c.benchTarget.addFlags(cmd)
	c.addFlags(cmd)
	return cmd
}

func (c *benchCommand) addFlags(cmd *cobra.Command) {
	f, d := cmd.Flags(), loadgen.Defaults()
	addLeaseFlags(f, &c.config, d)
	f.StringVar(&c.config.Mode, "mode", d.Mode, "single: one heartbeat a request; batch: many heartbeats a request; session: over WebSockets")
	f.DurationVar(&c.config.Duration, "duration", d.Duration, "how long to renew, in each run")
	f.IntVar(&c.config.Batch, "batch", d.Batch, "heartbeats in each request in batch mode, 1 to 10000")
	f.IntVar(&c.config.Pipeline, "pipeline", d.Pipeline, "in session mode, how many heartbeats each connection sends before it waits for an answer, 1 to 1024")
	f.StringVar(&c.config.Codec, "codec", d.Codec, "encoding of a batch (json, cbor or binary) or of a session (json or cbor)")
}

// addLeaseFlags adds the flags that bench renew and bench grant share.
func addLeaseFlags(f *pflag.FlagSet, c *loadgen.Config, d loadgen.Config) {
	f.IntVar(&c.Leases, "leases", d.Leases, "how many leases to hold")
	f.IntVar(&c.Workers, "workers", d.Workers, "how many connections to use; fewer are used if there are not enough leases for all")
	f.DurationVar(&c.TTL, "ttl", d.TTL, "TTL of the leases; must be longer than the run, or than one round of renewals of all leases")
	f.Float64Var(&c.Rate, "rate", 0, "requests a second over all connections, on a fixed schedule; 0: each connection sends when its last request was answered")
	f.IntVar(&c.Runs, "runs", d.Runs, runsUsage)
	f.StringVar(&c.Service, "service", d.Service, "service that the leases belong to")
	f.BoolVar(&c.Full, "full", d.Full, "give each lease an id of 40 bytes, an address, a port, two tags and one pair of metadata")
	f.BoolVar(&c.Keep, "keep", false, "do not end the leases afterwards: they end after their TTL")
}

// checkZeros returns an error for flags that are 0: the load driver would use its
// default for them.
func (c *benchCommand) checkZeros() error {
	d := &c.config
	if d.Leases == 0 || d.Workers == 0 || d.Batch == 0 || d.Pipeline == 0 || d.Duration == 0 || d.TTL == 0 || d.Runs == 0 {
		return exit.Usagef("--leases, --workers, --batch, --pipeline, --duration, --ttl and --runs must be more than 0")
	}
	return nil
}

func (c *benchCommand) runRenew(cmd *cobra.Command) error {
	if err := c.checkZeros(); err != nil {
		return err
	}
	return runLoad(cmd, &c.benchTarget, func(t loadgen.Target) (*loadgen.Result, error) {
		return loadgen.Run(cmd.Context(), withTarget(c.config, t))
	}, printBenchRenew)
}

// withTarget returns the configuration with the endpoints and settings of a target.
func withTarget(c loadgen.Config, t loadgen.Target) loadgen.Config {
	c.Endpoints, c.Token, c.NS, c.Prefix, c.Timeout, c.Watch = t.Endpoints, t.Token, t.NS, t.Prefix, t.Timeout, t.Watch
	c.TLS = t.TLS
	return c
}

// benchTarget holds the flags that all loads share: where requests go, and how the
// result is printed.
type benchTarget struct {
	command.Connection
	command.Output
	endpoints []string
}

func (d *benchTarget) addFlags(cmd *cobra.Command) {
	d.Connection.AddFlags(cmd)
	d.Output.AddFlags(cmd)
	cmd.Flags().StringSliceVar(&d.endpoints, "endpoints", nil, "endpoints to spread the connections over (default: those of --addr)")
}

// loadTarget reads the endpoints, the token and the CA as every other command does.
func (d *benchTarget) loadTarget() (loadgen.Target, error) {
	config := d.ClientConfig()
	if endpoints := command.TrimAll(d.endpoints); len(endpoints) > 0 {
		config.Endpoints = endpoints
	}
	credentials, err := config.Credentials()
	if err != nil {
		return loadgen.Target{}, &exit.Error{Code: exit.Usage, Err: err}
	}
	return loadgen.Target{
		Endpoints: credentials.Endpoints(), Token: credentials.Token(), TLS: credentials.TLSConfig,
		NS: d.NS, Prefix: benchPrefix(), Timeout: d.Timeout,
	}, nil
}

// benchPrefix returns a random prefix for the ids of a run, so that two runs at the
// same time do not disturb each other.
func benchPrefix() string { return "bench-" + strings.ToLower(rand.Text()[:8]) + "-" }

// runLoad runs a load against a cluster, prints its progress on standard error and
// then its result. It returns an error if the result says that a promise of the
// cluster was broken.
func runLoad[R interface{ Failed() error }](cmd *cobra.Command, d *benchTarget, run func(loadgen.Target) (R, error), print func(io.Writer, R) error) error {
	target, err := d.loadTarget()
	if err != nil {
		return err
	}
	return runWithProgress(cmd, &d.Output, func(watch func(loadgen.Progress)) (R, error) {
		target.Watch = watch
		return run(target)
	}, print)
}

// runWithProgress does the same for a load that starts its own nodes.
func runWithProgress[R interface{ Failed() error }](cmd *cobra.Command, o *command.Output, run func(watch func(loadgen.Progress)) (R, error), print func(io.Writer, R) error) error {
	bar := newProgress(cmd.ErrOrStderr(), render.IsTerminal(cmd.ErrOrStderr()))
	result, err := run(bar.update)
	bar.finish()
	if errors.Is(err, loadgen.ErrConfig) {
		return &exit.Error{Code: exit.Usage, Err: err}
	}
	if err != nil {
		return err
	}
	if o.WantsJSON() {
		err = render.PrintJSON(cmd.OutOrStdout(), result)
	} else {
		err = print(cmd.OutOrStdout(), result)
	}
	return errors.Join(err, result.Failed())
}

const barWidth = 40

// printBenchRenew prints the result of bench renew as tables.
func printBenchRenew(w io.Writer, r *loadgen.Result) error {
	fmt.Fprintf(w, "%s: %d leases of TTL %s%s, %d connections to %d endpoints%s%s\n\n",
		r.Mode, r.Leases, render.Milliseconds(r.TTLMS), fullText(r.Full), r.Workers, len(r.Endpoints), pipelineText(r.Pipeline), runsText(len(r.Runs)))
	t := render.NewTable(w, "PHASE", "ACKNOWLEDGED", "PER SECOND", "ERRORS")
	t.AddRow("grants", formatNumber(r.Grants), formatNumber(int64(r.GrantsPerS)), formatNumber(r.GrantErrors))
	t.AddRow("renewals", formatNumber(r.Renewals), formatNumber(int64(r.RenewalsPerS)), formatNumber(r.Errors))
	if err := t.Print(); err != nil {
		return err
	}
	fmt.Fprintln(w)
	latencies := newLatencyTable(w, "LATENCY")
	addLatencyRow(latencies, "grants", r.GrantLatency)
	addLatencyRow(latencies, "renewals", r.Latency)
	if err := errors.Join(latencies.Print(), printMissed(w, r.Missed), printRuns(w, renewFigures(r)), printUsage(w, r.Usage)); err != nil {
		return err
	}
	printOpenLoop(w, r.OpenLoop)
	printRenewNotes(w, r)
	printDistribution(w, r.Distribution)
	return nil
}

// printMissed says how many requests failed and are missing in the percentiles.
func printMissed(w io.Writer, requests int64) error {
	if requests == 0 {
		return nil
	}
	_, err := fmt.Fprintf(w, "%s requests failed and are not in these percentiles\n", formatNumber(requests))
	return err
}

func renewFigures(r *loadgen.Result) []figure {
	return append([]figure{
		newFigure("renewals a second", r.Runs, func(one loadgen.Renewed) float64 { return one.RenewalsPerS }, "%.0f"),
		newFigure("errors", r.Runs, func(one loadgen.Renewed) float64 { return float64(one.Errors) }, "%.0f"),
	}, latencyFigures(r.Runs, func(one loadgen.Renewed) loadgen.Latency { return one.Latency })...)
}

func fullText(full bool) string {
	if !full {
		return ""
	}
	return " with address, tags and metadata"
}

func pipelineText(pipeline int) string {
	if pipeline == 0 {
		return ""
	}
	return fmt.Sprintf(", %d in flight on each", pipeline)
}

func printRenewNotes(w io.Writer, r *loadgen.Result) {
	fmt.Fprintf(w, "\n%.1f s of renewing, %s requests, %.1f beats each (%s)\n", r.Seconds, formatNumber(r.Requests), r.BeatsPerRequest, r.Codec)
	printErrors(w, r.ErrorCodes)
	if r.LeasesLost > 0 {
		fmt.Fprintf(w, "leases that ended during the run: %s; raise --ttl, which is shorter than one round of renewals of all leases\n", formatNumber(r.LeasesLost))
	}
	printLeasesLeft(w, r.LeasesLeft)
	printInterrupted(w, r.Interrupted)
}

func printLeasesLeft(w io.Writer, leases int) {
	if leases > 0 {
		fmt.Fprintf(w, "%d leases were not ended and end after their TTL\n", leases)
	}
}

func printUnverified(w io.Writer, leases int64) {
	if leases > 0 {
		fmt.Fprintf(w, "%s leases ended because the driver did not renew them within their TTL; they are not counted as errors\n", formatNumber(leases))
	}
}

func printErrors(w io.Writer, codes map[string]int64) {
	for _, code := range slices.Sorted(maps.Keys(codes)) {
		fmt.Fprintf(w, "errors with code %s: %s\n", render.Printable(code), formatNumber(codes[code]))
	}
}

func printInterrupted(w io.Writer, interrupted bool) {
	if interrupted {
		fmt.Fprintln(w, "the run was ended early")
	}
}

func printDistribution(w io.Writer, bins []loadgen.Bin) {
	most := int64(0)
	for _, b := range bins {
		most = max(most, b.Count)
	}
	if most == 0 {
		return
	}
	fmt.Fprintln(w, "\nrequests by latency, up to")
	for _, b := range bins {
		length := int((b.Count*barWidth + most - 1) / most)
		bar := strings.Repeat("#", length) + strings.Repeat(" ", barWidth-length)
		fmt.Fprintf(w, "%14s  %s  %s\n", formatMS(b.UpToMS), bar, formatNumber(b.Count))
	}
}

// formatMS formats milliseconds with three significant digits.
func formatMS(v float64) string {
	switch {
	case v >= 100:
		return fmt.Sprintf("%.0f ms", v)
	case v >= 10:
		return fmt.Sprintf("%.1f ms", v)
	default:
		return fmt.Sprintf("%.2f ms", v)
	}
}

// formatNumber formats an integer with commas between thousands.
func formatNumber(n int64) string {
	digits := strconv.FormatInt(n, 10)
	for i := len(digits) - 3; i > 0 && digits[i-1] != '-'; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}
