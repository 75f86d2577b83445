package bench

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/loadgen"
)

func newPresenceCmd() *cobra.Command {
	c := loadgen.PresenceDefaults()
	cmd := &cobra.Command{
		Use:   "presence",
		Short: "Measure how fast followers learn that people come and go, and the cost per person",
		Long: "Connect people, each with a ticket, a WebSocket, a device, rooms and people to follow. After a quiet phase, let some\n" +
			"close their session and return with a new one. Print how soon their followers were notified, and the memory and CPU time\n" +
			"of the nodes. The command fails if an event is missed or repeated, a lease expires falsely, or a session breaks.\n\n" +
			"It registers a key for tickets, which needs an admin's token on a secured cluster, and revokes it at the end. Without\n" +
			"--ns it uses a namespace of its own. Each person needs a file descriptor on this machine and on a node (ulimit -n).\n" +
			"The figures of memory are accurate only for nodes that were just started.",
		Example: "  rollcall bench presence --endpoints http://n1:7700,http://n2:7700,http://n3:7700\n" +
			"  rollcall bench presence --people 1500 --search -o json",
	}
	f := cmd.Flags()
	f.IntVar(&c.People, "people", c.People, "how many people to connect, 2 to 100000")
	f.IntVar(&c.Rooms, "rooms", c.Rooms, "how many rooms each person joins and watches, 1 to 20")
	f.IntVar(&c.RoomSize, "room-size", c.RoomSize, "how many people share a room, 1 to 1000")
	f.IntVar(&c.Follows, "follows", c.Follows, "how many others each person follows, 1 to 1000")
	f.DurationVar(&c.TTL, "ttl", c.TTL, "TTL of a device, which is renewed three times as often")
	f.Float64Var(&c.Rate, "rate", c.Rate, "arrivals and departures per second, together")
	f.DurationVar(&c.Quiet, "quiet", c.Quiet, "how long to measure the CPU time of the nodes while nobody comes or goes")
	f.DurationVar(&c.Duration, "duration", c.Duration, "how long people come and go")
	f.DurationVar(&c.Within, "within", c.Within, "a rate holds if followers are notified of 99 % of the changes within this time")
	f.BoolVar(&c.Search, "search", false, "afterwards, find the highest rate that holds")
	return withScenario(cmd, &c, &c.Target, loadgen.RunPresence, printPresence,
		nonZero("people", "rooms", "room-size", "follows", "ttl", "rate", "quiet", "duration", "within"))
}

func printPresence(p *report, r *loadgen.PresenceResult) {
	p.printf("%s people on %d endpoints, each in %d rooms of %d and following %d; connected in %.1f s\n",
		num(r.People), len(r.Endpoints), r.Rooms, r.RoomSize, r.Follows, r.Setup)
	p.printf("%s arrivals and departures in %.1f s; followers got %s events, rooms %s\n",
		num(r.Changes), r.Seconds, num(r.FollowerEvents), num(r.RoomEvents))
	p.latencies("LATENCY", latencyRow("a follower hears", r.Latency), latencyRow("a whole arrival", r.Arrival))
	p.usage(r.Usage)
	p.printf("\n")
	p.table(row{"COST ON THE NODES", "MEASURED"},
		row{"live heap per person", formatFigure("%.1f KB", r.PerPerson.Heap, 1e3)},
		row{"stacks per person", formatFigure("%.1f KB", r.PerPerson.Stacks, 1e3)},
		row{"resident memory per person", formatFigure("%.1f KB", r.PerPerson.Resident, 1e3)},
		row{"CPU while nobody comes or goes", formatFigure("%.1f %%", r.QuietCPU, 1)},
		row{"further CPU per delivered event", formatFigure("%.1f µs", r.CPUPerEvent, 1)})
	p.printf("\nevents missed %s, repeated or out of order %s, without a cause %s; false expiries %s; sessions broken %s\n",
		num(r.Missed), num(r.Duplicates), num(r.Unexpected), num(r.FalseExpiries), num(r.Broken))
	p.note(r.LateExpiries, "%s leases expired after a TTL without an acknowledged heartbeat\n")
	p.note(r.Skipped, "%s changes were skipped, because their people had not returned yet\n")
	if r.HighestRate != nil {
		printSearch(p, r)
	} else if !r.Interrupted {
		p.printf("%g changes per second %s (p99 within %d ms)\n", r.Rate, cmp.Or(when(r.Holds, "hold"), "DO NOT HOLD"), r.WithinMS)
	}
	if r.PeopleLeft == 0 {
		p.printf("all closed at once and were offline after %.1f s; the slowest read meanwhile took %s\n", r.CloseSeconds, formatMS(r.CloseStallMS))
	}
	p.note(int64(r.PeopleLeft), "up to %s people are still online until their TTL has passed\n")
	p.ending(r.ErrorCodes, 0, r.Interrupted)
}

func printSearch(p *report, r *loadgen.PresenceResult) {
	var rows []row
	for _, s := range append([]loadgen.Churn{r.Churn}, r.Steps...) {
		rows = append(rows, row{
			num(s.Rate), formatMS(s.Latency.P50), formatMS(s.Latency.P99), formatMS(s.Arrival.P99), formatFigure("%.1f µs", s.CPUPerEvent, 1),
			num(s.Skipped), num(s.Broken), cmp.Or(when(s.Holds, "yes"), "no"),
		})
	}
	p.printf("\n")
	p.table(row{"CHANGES/S", "P50", "P99", "ARRIVAL P99", "CPU PER EVENT", "SKIPPED", "BROKEN", "HOLDS"}, rows...)
	p.printf("\nthe highest rate that holds is %s changes per second (p99 within %d ms)\n", num(*r.HighestRate), r.WithinMS)
}
