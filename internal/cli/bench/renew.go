package bench

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/loadgen"
)

// newRenewCmd returns the command that renews leases. It has two names: bench and bench
// renew.
func newRenewCmd(use string) *cobra.Command {
	c := loadgen.Defaults()
	cmd := &cobra.Command{
		Use:   use,
		Short: "Measure how fast the cluster renews leases",
		Long: "Register leases, renew them for a while over keep-alive connections, and print how fast that was. Each connection\n" +
			"sends its next request after the response to the last one. With --rate, requests follow a fixed schedule instead, and\n" +
			"latency counts from the time when a request was due. Progress goes to standard error, the result to standard output.\n" +
			"Ctrl-C ends the run early and prints the result so far. The leases are released afterwards.\n" +
			"A secured cluster needs a token: rollcall token create --role service --id 'bench*' --service 'bench*'.",
		Example: "  rollcall bench --leases 100000 --workers 512 --duration 30s \\\n" +
			"    --endpoints http://127.0.0.1:7700,http://127.0.0.1:7710,http://127.0.0.1:7720\n" +
			"  rollcall bench renew --mode batch --batch 1000 --codec binary --runs 5 -o json\n" +
			"  rollcall bench renew --mode session --workers 64 --pipeline 100 --rate 50000",
	}
	f := cmd.Flags()
	addLeaseFlags(f, &c)
	f.StringVar(&c.Mode, "mode", c.Mode, "single: one heartbeat per request; batch: many heartbeats per request; session: over WebSockets")
	f.DurationVar(&c.Duration, "duration", c.Duration, "how long to renew, in each run")
	f.IntVar(&c.Batch, "batch", c.Batch, "heartbeats in each request in batch mode, 1 to 10000")
	f.IntVar(&c.Pipeline, "pipeline", c.Pipeline, "in session mode, how many heartbeats each connection sends before it waits for a response, 1 to 1024")
	f.StringVar(&c.Codec, "codec", c.Codec, "encoding of a batch (json, cbor or binary) or of a session (json or cbor)")
	return withScenario(cmd, &c, &c.Target, loadgen.Run, printRenew, nonZero("leases", "workers", "batch", "pipeline", "duration", "ttl", "runs"))
}

// addLeaseFlags adds the flags that bench renew and bench grant share.
func addLeaseFlags(f *pflag.FlagSet, c *loadgen.Config) {
	f.IntVar(&c.Leases, "leases", c.Leases, "how many leases to hold")
	f.IntVar(&c.Workers, "workers", c.Workers, "how many connections to use; fewer are used if there are not enough leases for all")
	f.DurationVar(&c.TTL, "ttl", c.TTL, "TTL of the leases; must be longer than the run, or than one round of renewals of all leases")
	f.Float64Var(&c.Rate, "rate", 0, "requests per second over all connections, on a fixed schedule; 0: each connection sends after the response to its last request")
	f.IntVar(&c.Runs, "runs", c.Runs, runsUsage)
	f.StringVar(&c.Service, "service", c.Service, "service that the leases belong to")
	f.BoolVar(&c.Full, "full", c.Full, "give each lease an id of 40 bytes, an address, a port, two tags and one pair of metadata")
	f.BoolVar(&c.Keep, "keep", false, "do not release the leases afterwards: they expire after their TTL")
}

func printRenew(p *report, r *loadgen.Result) {
	p.printf("%s: %d leases %s\n\n", r.Mode, r.Leases, describeLoad(r.TTLMS, r.Full, r.Workers, len(r.Endpoints), r.Pipeline, len(r.Runs)))
	p.table(phaseColumns,
		row{"grants", num(r.Grants), num(r.GrantsPerS), num(r.GrantErrors)},
		row{"renewals", num(r.Renewals), num(r.RenewalsPerS), num(r.Errors)})
	p.latencies("LATENCY", latencyRow("grants", r.GrantLatency), latencyRow("renewals", r.Latency))
	p.note(r.Missed, missedNote)
	printRuns(p, r.Runs, func(r loadgen.Renewed) []figure { return rateFigures("renewals", r.RenewalsPerS, r.Errors, r.Latency) })
	p.usage(r.Usage)
	p.openLoop(r.OpenLoop)
	p.printf("\n%.1f s of renewing, %s requests, %.1f beats each (%s)\n", r.Seconds, num(r.Requests), r.BeatsPerRequest, r.Codec)
	p.errorCodes(r.ErrorCodes)
	p.note(r.LeasesLost, "leases that ended during the run: %s; raise --ttl, which is shorter than one round of renewals of all leases\n")
	p.ending(nil, r.LeasesLeft, r.Interrupted)
	p.distribution(r.Distribution)
}

func newGrantCmd() *cobra.Command {
	c := loadgen.GrantDefaults()
	cmd := &cobra.Command{
		Use:   "grant",
		Short: "Measure how fast the cluster registers leases",
		Long: "Register leases, each with an id of 40 bytes, a service, an address, a port, two tags and one pair of metadata, and\n" +
			"print how fast that was. The leases are released after each run.",
		Example: "  rollcall bench grant --leases 100000 --workers 64 --runs 5\n" +
			"  rollcall bench grant --mode session --workers 64 --pipeline 16\n" +
			"  rollcall bench grant --rate 5000 -o json",
	}
	f := cmd.Flags()
	addLeaseFlags(f, &c)
	mode := f.String("mode", "http", "http: one request for each lease; session: over WebSockets")
	f.IntVar(&c.Pipeline, "pipeline", c.Pipeline, "in session mode, how many registrations each connection sends before it waits for a response, 1 to 1024")
	f.StringVar(&c.Codec, "codec", c.Codec, "encoding of a session: json or cbor")
	setMode := func(*pflag.FlagSet) error {
		if c.Mode = map[string]string{"http": loadgen.ModeSingle, "session": loadgen.ModeSession}[*mode]; c.Mode == "" {
			return exit.Usagef("mode %q: want http or session", *mode)
		}
		return nil
	}
	return withScenario(cmd, &c, &c.Target, loadgen.RunGrant, printGrant, nonZero("leases", "workers", "pipeline", "ttl", "runs"), setMode)
}

func printGrant(p *report, r *loadgen.GrantResult) {
	p.printf("%s: %s leases %s\n\n", r.Mode, num(r.Leases), describeLoad(r.TTLMS, r.Full, r.Workers, len(r.Endpoints), r.Pipeline, len(r.Runs)))
	p.table(phaseColumns, row{"grants", num(r.Grants), num(r.GrantsPerS), num(r.Errors)})
	p.latencies("LATENCY", latencyRow("grants", r.Latency))
	p.note(r.Missed, missedNote)
	printRuns(p, r.Runs, func(r loadgen.Granted) []figure { return rateFigures("grants", r.GrantsPerS, r.Errors, r.Latency) })
	p.usage(r.Usage)
	p.openLoop(r.OpenLoop)
	p.printf("\n%.1f s of granting (%s)\n", r.Seconds, r.Codec)
	p.ending(r.ErrorCodes, r.LeasesLeft, r.Interrupted)
	p.distribution(r.Distribution)
}

var phaseColumns = row{"PHASE", "ACKNOWLEDGED", "PER SECOND", "ERRORS"}

const missedNote = "%s requests failed and are not in these percentiles\n"

// describeLoad returns the settings that bench renew and bench grant share.
func describeLoad(ttlMS int64, full bool, workers, endpoints, pipeline, runs int) string {
	return fmt.Sprintf("of TTL %s%s, %d connections to %d endpoints%s%s", render.Milliseconds(ttlMS), when(full, " with address, tags and metadata"),
		workers, endpoints, when(pipeline > 0, fmt.Sprintf(", %d in flight on each", pipeline)), runsText(runs))
}
