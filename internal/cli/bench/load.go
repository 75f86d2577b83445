package bench

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/tools/loadgen"
)

// benchGrantCommand is rollcall bench grant.
type benchGrantCommand struct {
	benchTarget
	config loadgen.Config
	mode   string
}

func newBenchGrantCmd() *cobra.Command {
	var c benchGrantCommand
	cmd := &cobra.Command{
		Use:   "grant",
		Short: "Measure how fast the cluster registers leases",
		Long: "Register leases, each with an id of 40 bytes, a service, an address, a port, two tags and one pair of metadata, and\n" +
			"print how fast that was. The leases are ended after each run.",
		Example: "  rollcall bench grant --leases 100000 --workers 64 --runs 5\n" +
			"  rollcall bench grant --mode session --workers 64 --pipeline 16\n" +
			"  rollcall bench grant --rate 5000 -o json",
		Args: command.RequireArgs(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error { return c.runGrant(cmd) },
	}
	c.benchTarget.addFlags(cmd)
	f, d := cmd.Flags(), loadgen.GrantDefaults()
	addLeaseFlags(f, &c.config, d)
	f.StringVar(&c.mode, "mode", "http", "http: one request for each lease; session: over WebSockets")
	f.IntVar(&c.config.Pipeline, "pipeline", d.Pipeline, "in session mode, how many registrations each connection sends before it waits for an answer, 1 to 1024")
	f.StringVar(&c.config.Codec, "codec", d.Codec, "encoding of a session: json or cbor")
	return cmd
}

func (c *benchGrantCommand) runGrant(cmd *cobra.Command) error {
	d := &c.config
	if d.Leases == 0 || d.Workers == 0 || d.Pipeline == 0 || d.TTL == 0 || d.Runs == 0 {
		return exit.Usagef("--leases, --workers, --pipeline, --ttl and --runs must be more than 0")
	}
	switch c.mode {
	case "http":
		d.Mode = loadgen.ModeSingle
	case "session":
		d.Mode = loadgen.ModeSession
	default:
		return exit.Usagef("mode %q: want http or session", c.mode)
	}
	return runLoad(cmd, &c.benchTarget, func(t loadgen.Target) (*loadgen.GrantResult, error) {
		return loadgen.RunGrant(cmd.Context(), withTarget(*d, t))
	}, printBenchGrant)
}

func printBenchGrant(w io.Writer, r *loadgen.GrantResult) error {
	fmt.Fprintf(w, "%s: %s leases of TTL %s%s, %d connections to %d endpoints%s%s\n\n",
		r.Mode, formatNumber(int64(r.Leases)), render.Milliseconds(r.TTLMS), fullText(r.Full), r.Workers, len(r.Endpoints), pipelineText(r.Pipeline), runsText(len(r.Runs)))
	t := render.NewTable(w, "PHASE", "ACKNOWLEDGED", "PER SECOND", "ERRORS")
	t.AddRow("grants", formatNumber(r.Grants), formatNumber(int64(r.GrantsPerS)), formatNumber(r.Errors))
	if err := t.Print(); err != nil {
		return err
	}
	fmt.Fprintln(w)
	latencies := newLatencyTable(w, "LATENCY")
	addLatencyRow(latencies, "grants", r.Latency)
	if err := errors.Join(latencies.Print(), printMissed(w, r.Missed), printRuns(w, grantFigures(r)), printUsage(w, r.Usage)); err != nil {
		return err
	}
	printOpenLoop(w, r.OpenLoop)
	fmt.Fprintf(w, "\n%.1f s of granting (%s)\n", r.Seconds, r.Codec)
	printErrors(w, r.ErrorCodes)
	printLeasesLeft(w, r.LeasesLeft)
	printInterrupted(w, r.Interrupted)
	printDistribution(w, r.Distribution)
	return nil
}

func grantFigures(r *loadgen.GrantResult) []figure {
	return append([]figure{
		newFigure("grants a second", r.Runs, func(g loadgen.Granted) float64 { return g.GrantsPerS }, "%.0f"),
		newFigure("errors", r.Runs, func(g loadgen.Granted) float64 { return float64(g.Errors) }, "%.0f"),
	}, latencyFigures(r.Runs, func(g loadgen.Granted) loadgen.Latency { return g.Latency })...)
}

// benchListCommand is rollcall bench list.
type benchListCommand struct {
	benchTarget
	config loadgen.ListConfig
}

func newBenchListCmd() *cobra.Command {
	var c benchListCommand
	d := loadgen.ListDefaults()
	cmd := &cobra.Command{
		Use:   "list",
		Short: "Measure how fast the cluster lists who is alive",
		Long: "Register leases of one service, with address, tags and metadata, and list them over keep-alive connections. Each\n" +
			"connection asks again when its last list has arrived. The command fails if a list is incomplete. With --etag the node\n" +
			"answers 304 if the list has not changed; renewals do not change it.",
		Example: "  rollcall bench list --leases 1000 --workers 32 --duration 30s\n" +
			"  rollcall bench list --fields id,address,port --etag --renew 500 -o json",
		Args: command.RequireArgs(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error { return c.runList(cmd) },
	}
	c.benchTarget.addFlags(cmd)
	f := cmd.Flags()
	f.IntVar(&c.config.Leases, "leases", d.Leases, "how many leases to hold, 1 to 1000000; a list has at most 1000")
	f.IntVar(&c.config.Workers, "workers", d.Workers, "how many connections to use, 1 to 10000")
	f.DurationVar(&c.config.Duration, "duration", d.Duration, "how long to list")
	f.StringVar(&c.config.Consistency, "consistency", d.Consistency, "local, leader or linearizable")
	f.StringVar(&c.config.Fields, "fields", "", "fields of a lease to ask for, such as id,address,port (default: all)")
	f.BoolVar(&c.config.ETag, "etag", false, "ask for a list only if it has changed (If-None-Match)")
	f.IntVar(&c.config.Runs, "runs", d.Runs, runsUsage)
	f.Float64Var(&c.config.Renew, "renew", 0, "heartbeats a second to send at the same time")
	return cmd
}

func (c *benchListCommand) runList(cmd *cobra.Command) error {
	if c.config.Leases == 0 || c.config.Workers == 0 || c.config.Duration == 0 || c.config.Runs == 0 {
		return exit.Usagef("--leases, --workers, --duration and --runs must be more than 0")
	}
	return runLoad(cmd, &c.benchTarget, func(t loadgen.Target) (*loadgen.ListResult, error) {
		c.config.Target = t
		return loadgen.RunList(cmd.Context(), c.config)
	}, printBenchList)
}

func printBenchList(w io.Writer, r *loadgen.ListResult) error {
	fmt.Fprintf(w, "%s lists of %s leases (%s) by %d connections to %d endpoints in %.1f s%s\n\n",
		formatNumber(r.Lists), formatNumber(int64(r.LeasesPerList)), r.Consistency, r.Workers, len(r.Endpoints), r.Seconds, runsText(len(r.Runs)))
	fmt.Fprintf(w, "%s lists/s, %.1f MB/s, %s bytes a list; %s not modified\n\n",
		formatNumber(int64(r.ListsPerS)), r.MBPerS, formatNumber(int64(r.BytesPerList)), formatNumber(r.NotModified))
	t := newLatencyTable(w, "REQUEST")
	addLatencyRow(t, "list", r.Latency)
	if r.Renewals > 0 {
		addLatencyRow(t, "heartbeat", r.RenewLatency)
	}
	if err := errors.Join(t.Print(), printRuns(w, listFigures(r)), printUsage(w, r.Usage)); err != nil {
		return err
	}
	fmt.Fprintf(w, "\nincomplete lists %s; heartbeats sent at the same time %s, leases that ended meanwhile %s\n",
		formatNumber(r.Wrong), formatNumber(r.Renewals), formatNumber(r.LeasesLost))
	printErrors(w, r.ErrorCodes)
	printLeasesLeft(w, r.LeasesLeft)
	printInterrupted(w, r.Interrupted)
	return nil
}

func listFigures(r *loadgen.ListResult) []figure {
	return append([]figure{
		newFigure("lists a second", r.Runs, func(one loadgen.ListResult) float64 { return one.ListsPerS }, "%.0f"),
		newFigure("errors", r.Runs, func(one loadgen.ListResult) float64 { return float64(one.Errors) }, "%.0f"),
	}, latencyFigures(r.Runs, func(one loadgen.ListResult) loadgen.Latency { return one.Latency })...)
}

// benchWatchCommand is rollcall bench watch.
type benchWatchCommand struct {
	benchTarget
	config loadgen.WatchConfig
}

func newBenchWatchCmd() *cobra.Command {
	var c benchWatchCommand
	d := loadgen.WatchDefaults()
	cmd := &cobra.Command{
		Use:   "watch",
		Short: "Measure how fast many watchers are told of a change",
		Long: "Let many watchers follow one service, in which a lease is registered and ended again and again. Print how long each\n" +
			"change took to reach the first and the last watcher, from the time when the change was sent. The command fails if a\n" +
			"watcher misses a change, or gets one twice or out of order.",
		Example: "  rollcall bench watch --watchers 5000 --every 1s --duration 30s",
		Args:    command.RequireArgs(0, 0, ""),
		RunE:    func(cmd *cobra.Command, _ []string) error { return c.runWatch(cmd) },
	}
	c.benchTarget.addFlags(cmd)
	f := cmd.Flags()
	f.IntVar(&c.config.Watchers, "watchers", d.Watchers, "how many watchers, 1 to 100000")
	f.DurationVar(&c.config.Duration, "duration", d.Duration, "how long to make changes")
	f.DurationVar(&c.config.Every, "every", d.Every, "time between two changes; a change waits until all watchers have the last one")
	return cmd
}

func (c *benchWatchCommand) runWatch(cmd *cobra.Command) error {
	if c.config.Watchers == 0 || c.config.Duration == 0 || c.config.Every == 0 {
		return exit.Usagef("--watchers, --duration and --every must be more than 0")
	}
	return runLoad(cmd, &c.benchTarget, func(t loadgen.Target) (*loadgen.WatchResult, error) {
		c.config.Target = t
		return loadgen.RunWatch(cmd.Context(), c.config)
	}, printBenchWatch)
}

func printBenchWatch(w io.Writer, r *loadgen.WatchResult) error {
	fmt.Fprintf(w, "%d watchers on %d endpoints, %s changes in %.1f s, %s events received\n\n",
		r.Watchers, len(r.Endpoints), formatNumber(r.Changes), r.Seconds, formatNumber(r.Events))
	t := newLatencyTable(w, "CHANGE")
	addLatencyRow(t, "acknowledged", r.Write)
	addLatencyRow(t, "first watcher", r.First)
	addLatencyRow(t, "last watcher", r.Last)
	if err := t.Print(); err != nil {
		return err
	}
	if err := printUsage(w, r.Usage); err != nil {
		return err
	}
	fmt.Fprintf(w, "\nevents missed %s, repeated or out of order %s; streams interrupted %s, of which began again with who is alive %s\n",
		formatNumber(r.Missed), formatNumber(r.Disordered), formatNumber(r.Broken), formatNumber(r.Anew))
	printErrors(w, r.ErrorCodes)
	printInterrupted(w, r.Interrupted)
	return nil
}

// benchMailCommand is rollcall bench mail.
type benchMailCommand struct {
	benchTarget
	config loadgen.MailConfig
}

func newBenchMailCmd() *cobra.Command {
	var c benchMailCommand
	d := loadgen.MailDefaults()
	cmd := &cobra.Command{
		Use:   "mail",
		Short: "Measure how fast messages are sent and read, and check that all arrive unchanged",
		Long: "Send messages to mailboxes in turn. Then read and acknowledge them with one reader for each mailbox, and print how fast\n" +
			"that was. A message whose sending was not answered is sent again with the same id. The command fails if a message\n" +
			"that the cluster acknowledged is missing, altered, dropped, out of order, or there twice.",
		Example: "  rollcall bench mail --senders 64 --mailboxes 100 --messages 100000 --body 1024\n" +
			"  rollcall bench mail --together -o json",
		Args: command.RequireArgs(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error { return c.runMail(cmd) },
	}
	c.benchTarget.addFlags(cmd)
	f := cmd.Flags()
	f.IntVar(&c.config.Senders, "senders", d.Senders, "how many connections to send over, 1 to 10000")
	f.IntVar(&c.config.Mailboxes, "mailboxes", d.Mailboxes, "how many mailboxes to use, each with one reader, 1 to 10000")
	f.IntVar(&c.config.Messages, "messages", d.Messages, "how many messages to send in all, 1 to 1000000; one mailbox holds 10000")
	f.IntVar(&c.config.Body, "body", d.Body, "size of each body in bytes, 2 to 65536")
	f.IntVar(&c.config.Page, "page", d.Page, "how many messages to read and acknowledge at once, 1 to 1000")
	f.DurationVar(&c.config.Patience, "patience", d.Patience, "how long to try to send a message, and to wait for a missing one")
	f.BoolVar(&c.config.Together, "together", false, "read the messages while they are sent, not afterwards")
	return cmd
}

func (c *benchMailCommand) runMail(cmd *cobra.Command) error {
	m := &c.config
	if m.Senders == 0 || m.Mailboxes == 0 || m.Messages == 0 || m.Body == 0 || m.Page == 0 || m.Patience == 0 {
		return exit.Usagef("--senders, --mailboxes, --messages, --body, --page and --patience must be more than 0")
	}
	return runLoad(cmd, &c.benchTarget, func(t loadgen.Target) (*loadgen.MailResult, error) {
		c.config.Target = t
		return loadgen.RunMail(cmd.Context(), c.config)
	}, printBenchMail)
}

func printBenchMail(w io.Writer, r *loadgen.MailResult) error {
	order := "afterwards"
	if r.Together {
		order = "at the same time"
	}
	fmt.Fprintf(w, "%s messages of %d bytes sent by %d senders and read %s from %d mailboxes, on %d endpoints, in %.1f s\n\n",
		formatNumber(r.Sent), r.BodyBytes, r.Senders, order, r.Mailboxes, len(r.Endpoints), r.Seconds)
	t := render.NewTable(w, "MAIL", "MESSAGES", "PER SECOND")
	t.AddRow("sent", formatNumber(r.Sent), formatNumber(int64(r.SentPerS)))
	t.AddRow("delivered", formatNumber(r.Delivered), formatNumber(int64(r.DeliveredPerS)))
	t.AddRow("acknowledged", formatNumber(r.Acked), "")
	if err := errors.Join(t.Print(), printMailLatencies(w, r), printUsage(w, r.Usage)); err != nil {
		return err
	}
	fmt.Fprintf(w, "\nmessages lost %s, repeated %s, altered %s, dropped %s, out of order %s, never sent by this run %s; given up by their senders %s\n",
		formatNumber(r.Lost), formatNumber(r.Twice), formatNumber(r.Altered), formatNumber(r.Gaps), formatNumber(r.Unsorted), formatNumber(r.Strange), formatNumber(r.Unsettled))
	printErrors(w, r.ErrorCodes)
	printInterrupted(w, r.Interrupted)
	return nil
}

func printMailLatencies(w io.Writer, r *loadgen.MailResult) error {
	fmt.Fprintln(w)
	t := newLatencyTable(w, "LATENCY")
	addLatencyRow(t, "sent", r.SendMS)
	if r.Together { // otherwise a message waits until all others are sent
		addLatencyRow(t, "delivered", r.DeliveryMS)
	}
	addLatencyRow(t, "pages read", r.ReadMS)
	addLatencyRow(t, "acknowledged", r.AckMS)
	return t.Print()
}

// benchIdleCommand is rollcall bench idle.
type benchIdleCommand struct {
	benchTarget
	config loadgen.IdleConfig
}

func newBenchIdleCmd() *cobra.Command {
	var c benchIdleCommand
	d := loadgen.IdleDefaults()
	cmd := &cobra.Command{
		Use:   "idle",
		Short: "Measure how much memory idle connections cost the nodes",
		Long: "Hold connections that only answer pings, and print by how much the resident memory of the nodes grew for each. The\n" +
			"figures come from the metrics of the nodes, before and at the end. They are most exact for nodes that were just\n" +
			"started. The command fails if a connection breaks. Each connection needs a file descriptor on this machine and on its\n" +
			"node (ulimit -n).",
		Example: "  rollcall bench idle --connections 10000 --hold 30s\n  rollcall bench idle --kind watch --connections 5000",
		Args:    command.RequireArgs(0, 0, ""),
		RunE:    func(cmd *cobra.Command, _ []string) error { return c.runIdle(cmd) },
	}
	c.benchTarget.addFlags(cmd)
	f := cmd.Flags()
	f.StringVar(&c.config.Kind, "kind", d.Kind, "session: WebSockets; watch: streams of events")
	f.IntVar(&c.config.Connections, "connections", d.Connections, "how many connections to hold, 1 to 100000")
	f.DurationVar(&c.config.Hold, "hold", d.Hold, "how long to hold the connections")
	return cmd
}

func (c *benchIdleCommand) runIdle(cmd *cobra.Command) error {
	if c.config.Connections == 0 || c.config.Hold == 0 {
		return exit.Usagef("--connections and --hold must be more than 0")
	}
	return runLoad(cmd, &c.benchTarget, func(t loadgen.Target) (*loadgen.IdleResult, error) {
		c.config.Target = t
		return loadgen.RunIdle(cmd.Context(), c.config)
	}, printBenchIdle)
}

func printBenchIdle(w io.Writer, r *loadgen.IdleResult) error {
	fmt.Fprintf(w, "%s of %s connections (%s) held for %.1f s, %s broke\n\n",
		formatNumber(r.Held), formatNumber(int64(r.Connections)), r.Kind, r.Seconds, formatNumber(r.Broken))
	t := render.NewTable(w, "NODE", "RESIDENT BEFORE", "AFTER", "GREW BY")
	for _, n := range r.Nodes {
		t.AddRow(n.Endpoint, formatMB(n.Before), formatMB(n.After), formatMB(n.After-n.Before))
	}
	if err := t.Print(); err != nil {
		return err
	}
	fmt.Fprintf(w, "\n%s bytes a connection\n", formatNumber(int64(r.BytesPerConnection)))
	printInterrupted(w, r.Interrupted)
	return nil
}

func formatMB(n float64) string { return fmt.Sprintf("%.1f MB", n/1e6) }
