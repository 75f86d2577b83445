package bench

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/loadgen"
)

func newListCmd() *cobra.Command {
	c := loadgen.ListDefaults()
	cmd := &cobra.Command{
		Use:   "list",
		Short: "Measure how fast the cluster lists live leases",
		Long: "Register leases of one service, with address, tags and metadata, and list them over keep-alive connections. Each\n" +
			"connection sends its next request when its last list has arrived. The command fails if a list is incomplete. With\n" +
			"--etag the node responds with 304 if the list has not changed; renewals do not change it.",
		Example: "  rollcall bench list --leases 1000 --workers 32 --duration 30s\n" +
			"  rollcall bench list --fields id,address,port --etag --renew 500 -o json",
	}
	f := cmd.Flags()
	f.IntVar(&c.Leases, "leases", c.Leases, "how many leases to hold, 1 to 1000000; a list has at most 1000")
	f.IntVar(&c.Workers, "workers", c.Workers, "how many connections to use, 1 to 10000")
	f.DurationVar(&c.Duration, "duration", c.Duration, "how long to list")
	f.StringVar(&c.Consistency, "consistency", c.Consistency, "local, leader or linearizable")
	f.StringVar(&c.Fields, "fields", "", "lease fields to request, such as id,address,port (default: all)")
	f.BoolVar(&c.ETag, "etag", false, "request a list only if it has changed (If-None-Match)")
	f.IntVar(&c.Runs, "runs", c.Runs, runsUsage)
	f.Float64Var(&c.Renew, "renew", 0, "heartbeats per second to send at the same time")
	return withScenario(cmd, &c, &c.Target, loadgen.RunList, printList, nonZero("leases", "workers", "duration", "runs"))
}

func printList(p *report, r *loadgen.ListResult) {
	p.printf("%s lists of %s leases (%s) by %d connections to %d endpoints in %.1f s%s\n\n",
		num(r.Lists), num(r.LeasesPerList), r.Consistency, r.Workers, len(r.Endpoints), r.Seconds, runsText(len(r.Runs)))
	p.printf("%s lists/s, %.1f MB/s, %s bytes a list; %s not modified\n",
		num(r.ListsPerS), r.MBPerS, num(r.BytesPerList), num(r.NotModified))
	p.latencies("REQUEST", latencyRow("list", r.Latency), when(r.Renewals > 0, latencyRow("heartbeat", r.RenewLatency)))
	printRuns(p, r.Runs, func(r loadgen.ListResult) []figure { return rateFigures("lists", r.ListsPerS, r.Errors, r.Latency) })
	p.usage(r.Usage)
	p.printf("\nincomplete lists %s; heartbeats sent at the same time %s, leases that ended meanwhile %s\n",
		num(r.Wrong), num(r.Renewals), num(r.LeasesLost))
	p.ending(r.ErrorCodes, r.LeasesLeft, r.Interrupted)
}

func newWatchCmd() *cobra.Command {
	c := loadgen.WatchDefaults()
	cmd := &cobra.Command{
		Use:   "watch",
		Short: "Measure how fast a change reaches many watchers",
		Long: "Let many watchers follow one service, in which a lease is repeatedly registered and released. Print how long each\n" +
			"change took to reach the first and the last watcher, from the time when the change was sent. The command fails if a\n" +
			"watcher misses a change, or gets one twice or out of order.",
		Example: "  rollcall bench watch --watchers 5000 --every 1s --duration 30s",
	}
	f := cmd.Flags()
	f.IntVar(&c.Watchers, "watchers", c.Watchers, "how many watchers, 1 to 100000")
	f.DurationVar(&c.Duration, "duration", c.Duration, "how long to make changes")
	f.DurationVar(&c.Every, "every", c.Every, "time between two changes; a change waits until all watchers have the last one")
	return withScenario(cmd, &c, &c.Target, loadgen.RunWatch, printWatch, nonZero("watchers", "duration", "every"))
}

func printWatch(p *report, r *loadgen.WatchResult) {
	p.printf("%d watchers on %d endpoints, %s changes in %.1f s, %s events received\n",
		r.Watchers, len(r.Endpoints), num(r.Changes), r.Seconds, num(r.Events))
	p.latencies("CHANGE", latencyRow("acknowledged", r.Write), latencyRow("first watcher", r.First), latencyRow("last watcher", r.Last))
	p.usage(r.Usage)
	p.printf("\nevents missed %s, repeated or out of order %s; streams interrupted %s, of which began again with who is alive %s\n",
		num(r.Missed), num(r.Disordered), num(r.Broken), num(r.StartedOver))
	p.ending(r.ErrorCodes, 0, r.Interrupted)
}

func newSnapshotsCmd() *cobra.Command {
	c := loadgen.SnapshotsDefaults()
	cmd := &cobra.Command{
		Use:   "snapshots",
		Short: "Measure how much watches that start at once delay writes",
		Long: "Register leases of one service, with address, tags and metadata. Then start many watches of them at once, and close\n" +
			"each when it has its snapshot. Meanwhile register and release other leases on a fixed schedule, and print\n" +
			"how long that took. The command fails if a watch does not get its snapshot.",
		Example: "  rollcall bench snapshots --watchers 1000 --leases 10000\n" +
			"  rollcall bench snapshots --kind session --selections 100 -o json",
	}
	f := cmd.Flags()
	f.StringVar(&c.Kind, "kind", c.Kind, "session: WebSockets; watch: streams of events")
	f.IntVar(&c.Watchers, "watchers", c.Watchers, "how many watchers, 1 to 100000")
	f.IntVar(&c.Leases, "leases", c.Leases, "how many leases each snapshot has, 1 to 1000000")
	f.IntVar(&c.Selections, "selections", c.Selections, "how many different filters the watchers use, 1 to 100; each matches all leases")
	f.Float64Var(&c.Rate, "rate", c.Rate, "writes per second")
	return withScenario(cmd, &c, &c.Target, loadgen.RunSnapshots, printSnapshots, nonZero("watchers", "leases", "selections", "rate"))
}

func printSnapshots(p *report, r *loadgen.SnapshotsResult) {
	p.printf("%s of %s watchers (%s) got a snapshot of %s leases within %.1f s; %s writes meanwhile\n",
		num(r.Snapshots), num(r.Watchers), r.Kind, num(r.Leases), r.Seconds, num(r.Writes))
	p.latencies("REQUEST", latencyRow("snapshot", r.Snapshot), latencyRow("write", r.Write))
	p.usage(r.Usage)
	p.ending(r.ErrorCodes, r.LeasesLeft, r.Interrupted)
}

func newMailCmd() *cobra.Command {
	c := loadgen.MailDefaults()
	cmd := &cobra.Command{
		Use:   "mail",
		Short: "Measure how fast messages are sent and read, and check that all arrive unchanged",
		Long: "Send messages to mailboxes in turn. Then read and acknowledge them with one reader for each mailbox, and print how fast\n" +
			"that was. A message that gets no response is sent again with the same id. The command fails if a message\n" +
			"that the cluster acknowledged is missing, altered, dropped, out of order, or duplicated.",
		Example: "  rollcall bench mail --senders 64 --mailboxes 100 --messages 100000 --body 1024\n" +
			"  rollcall bench mail --together -o json",
	}
	f := cmd.Flags()
	f.IntVar(&c.Senders, "senders", c.Senders, "how many connections to send over, 1 to 10000")
	f.IntVar(&c.Mailboxes, "mailboxes", c.Mailboxes, "how many mailboxes to use, each with one reader, 1 to 10000")
	f.IntVar(&c.Messages, "messages", c.Messages, "how many messages to send in all, 1 to 1000000; one mailbox holds 10000")
	f.IntVar(&c.Body, "body", c.Body, "size of each body in bytes, 2 to 65536")
	flagparse.AcceptSize(f.Lookup("body"))
	f.IntVar(&c.Page, "page", c.Page, "how many messages to read and acknowledge at once, 1 to 1000")
	f.DurationVar(&c.WaitTimeout, "patience", c.WaitTimeout, "timeout for retrying a message, and for waiting for a missing one")
	f.BoolVar(&c.Together, "together", false, "read the messages while they are sent, not afterwards")
	return withScenario(cmd, &c, &c.Target, loadgen.RunMail, printMail, nonZero("senders", "mailboxes", "messages", "body", "page", "patience"))
}

func printMail(p *report, r *loadgen.MailResult) {
	order := cmp.Or(when(r.Together, "at the same time"), "afterwards")
	p.printf("%s messages of %d bytes sent by %d senders and read %s from %d mailboxes, on %d endpoints, in %.1f s\n\n",
		num(r.Sent), r.BodyBytes, r.Senders, order, r.Mailboxes, len(r.Endpoints), r.Seconds)
	p.table(row{"MAIL", "MESSAGES", "PER SECOND"},
		row{"sent", num(r.Sent), num(r.SentPerS)},
		row{"delivered", num(r.Delivered), num(r.DeliveredPerS)},
		row{"acknowledged", num(r.Acked), ""})
	p.latencies("LATENCY", latencyRow("sent", r.SendMS),
		when(r.Together, latencyRow("delivered", r.DeliveryMS)), // otherwise a message waits until all others are sent
		latencyRow("pages read", r.ReadMS), latencyRow("acknowledged", r.AckMS))
	p.usage(r.Usage)
	p.printf("\nmessages lost %s, repeated %s, altered %s, dropped %s, out of order %s, never sent by this run %s; given up by their senders %s\n",
		num(r.Lost), num(r.Twice), num(r.Altered), num(r.Gaps), num(r.Unsorted), num(r.Strange), num(r.Unsettled))
	p.ending(r.ErrorCodes, 0, r.Interrupted)
}

func newIdleCmd() *cobra.Command {
	c := loadgen.IdleDefaults()
	cmd := &cobra.Command{
		Use:   "idle",
		Short: "Measure how much memory idle connections cost the nodes",
		Long: "Hold connections that only respond to pings, and print by how much the resident memory of the nodes grew for each. The\n" +
			"figures come from the metrics of the nodes, before and at the end. They are most accurate for nodes that were just\n" +
			"started. The command fails if a connection breaks. Each connection needs a file descriptor on this machine and on its\n" +
			"node (ulimit -n).",
		Example: "  rollcall bench idle --connections 10000 --hold 30s\n  rollcall bench idle --kind watch --connections 5000",
	}
	f := cmd.Flags()
	f.StringVar(&c.Kind, "kind", c.Kind, "session: WebSockets; watch: streams of events")
	f.IntVar(&c.Connections, "connections", c.Connections, "how many connections to hold, 1 to 100000")
	f.DurationVar(&c.Hold, "hold", c.Hold, "how long to hold the connections")
	return withScenario(cmd, &c, &c.Target, loadgen.RunIdle, printIdle, nonZero("connections", "hold"))
}

func printIdle(p *report, r *loadgen.IdleResult) {
	p.printf("%s of %s connections (%s) held for %.1f s, %s broke\n\n",
		num(r.Held), num(r.Connections), r.Kind, r.Seconds, num(r.Broken))
	var rows []row
	for _, n := range r.Nodes {
		rows = append(rows, row{n.Endpoint, formatMB(n.Before), formatMB(n.After), formatMB(n.After - n.Before)})
	}
	p.table(row{"NODE", "RESIDENT BEFORE", "AFTER", "GREW BY"}, rows...)
	p.printf("\n%s bytes a connection\n", num(r.BytesPerConnection))
	p.ending(nil, 0, r.Interrupted)
}
