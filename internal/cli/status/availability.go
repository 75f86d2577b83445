package status

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/availability"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/lib/localzone"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// availabilityCommand is rollcall availability.
type availabilityCommand struct {
	command.Remote
	command.Consistency
	everywhere   bool
	kinds        []string
	month, tz    string
	since, until string
}

func newAvailabilityCmd() *cobra.Command {
	var c availabilityCommand
	c.OffersCSV = true

	cmd := c.Bind(&cobra.Command{
		Use:   "availability [NAME...]",
		Short: "Show how available all services, machines and jobs were in a month, or in another range",
		Long: `Show the availability and the outages of all services, machines and jobs, or of those with a NAME, the worst first.
The range is this month so far, unless flags choose another. Outages are kept for 90 days.

Three kinds of time count neither as available nor as down:
  SILENCED  it was down, and a silence was in force when the outage began
  UNKNOWN   the cluster has no records, nobody watched it, or it did not exist yet
  EXCUSED   it was gone, retired or paused, or had a minimum of 0

Exit codes: 0 done, whatever the figures are; 3 nothing had one of the names in the range.`,
		Example: "  rollcall availability\n  rollcall availability --month last\n" +
			"  rollcall availability --month 2026-12 --tz Europe/Berlin -A -o csv > december.csv\n" +
			"  rollcall availability shop payments --since 7d\n  rollcall availability --kind job --since 2026-12-24 --until 2026-12-27",
		SuggestFor:        []string{"uptime", "sla", "slo", "report", "outages", "downtime"},
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: completeReported,
	}, c.run, &c.Consistency)

	f := cmd.Flags()
	f.StringVar(&c.month, "month", "", "a month such as 2026-12, this or last")
	f.StringVar(&c.since, "since", "", "the start of the range: '2026-11-22 10:00', or 7d for seven days ago; by default the start of the month")
	f.StringVar(&c.until, "until", "", "the first moment after the range, in the same forms; by default now")
	f.StringVar(&c.tz, "tz", "", "the time zone of months and times, such as Europe/Berlin or UTC; by default the local one")
	f.StringSliceVar(&c.kinds, "kind", nil, "only these kinds: service, machine or job")
	f.BoolVarP(&c.everywhere, "all-namespaces", "A", false, "cover all namespaces that the token may read")
	f.Lookup("output").Usage = "output format: table, wide (adds columns), json or csv (ROLLCALL_OUTPUT)"
	command.RefuseEmpty(cmd, "month", "since", "until", "tz", "kind")

	offer := func(flag string, values ...string) {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)) // fails for unknown flags only
	}
	offer("month", availability.ThisMonth, availability.LastMonth)
	offer("kind", thing.Reported...)
	offer("output", c.Formats()...)
	return cmd
}

func (c *availabilityCommand) run(cmd *cobra.Command, r *command.Client, names []string) error {
	zone, err := c.zone()
	if err != nil {
		return err
	}
	query, err := c.selection(names)
	if err != nil {
		return err
	}
	if err := c.setRange(cmd, query, zone); err != nil {
		return err
	}

	body, header, err := c.fetch(cmd.Context(), r, query)
	if err != nil {
		return err
	}
	report, err := command.DecodeResponse[wire.AvailabilityReport](body)
	if err != nil {
		return err
	}
	command.WarnOfStaleness(cmd.ErrOrStderr(), header)

	if err := c.print(cmd.OutOrStdout(), report, body, zone); err != nil {
		return err
	}

	if c.everywhere {
		c.HintAtBinding(cmd)
	} else {
		c.HintAtScope(cmd, r, len(report.Things), thing.Reported...)
	}
	return c.checkNames(report, names)
}

func (c *availabilityCommand) zone() (*time.Location, error) {
	if c.tz == "" {
		zone, err := flagparse.Clock{}.Location()
		if err != nil {
			return nil, exit.Usagef("TZ=%s is not a time zone: correct it, or name one with --tz", localzone.OfProcess())
		}
		return zone, nil
	}

	zone, err := localzone.Load(c.tz)
	if err != nil {
		return nil, exit.Usagef("--tz %q: %v", c.tz, err)
	}
	return zone, nil
}

// selection returns the query parameters that select the things.
func (c *availabilityCommand) selection(names []string) (url.Values, error) {
	if slices.Contains(names, "") {
		return nil, exit.Usagef("a name is empty: give one, or leave it out")
	}

	var kinds []string
	for _, word := range c.kinds {
		kind := thing.ParseKind(word)
		if !slices.Contains(thing.Reported, kind) {
			return nil, exit.Usagef("--kind %q: want some of %s", word, strings.Join(thing.Reported, ", "))
		}
		kinds = append(kinds, kind)
	}

	query := c.Query()
	query["name"] = names
	command.SetUnlessEmpty(query, "kind", strings.Join(kinds, ","))
	if c.everywhere {
		query.Set("everywhere", "true")
	}
	return query, nil
}

// setRange sends times and no month, because the local zone may have no name that a node knows.
func (c *availabilityCommand) setRange(cmd *cobra.Command, query url.Values, zone *time.Location) (err error) {
	clock := flagparse.ClockOf(cmd)
	clock.Zone = zone

	period := availability.Period{Month: c.month}
	if c.since != "" {
		if period.Since, err = clock.Past("--since", c.since); err != nil {
			return err
		}
	}
	if c.until != "" {
		if period.Until, err = clock.Past("--until", c.until); err != nil {
			return err
		}
	}

	since, until, err := period.Range(zone, clock.Now)
	if err != nil {
		return exit.WithCode(exit.Usage, err)
	}

	query.Set("since", since.UTC().Format(time.RFC3339Nano))
	if c.since == "" || c.until != "" { // otherwise the range ends now by the node's clock
		query.Set("until", until.UTC().Format(time.RFC3339Nano))
	}
	command.SetUnlessEmpty(query, "tz", c.tz) // for the times in a refusal
	return nil
}

func (c *availabilityCommand) fetch(ctx context.Context, r *command.Client, query url.Values) ([]byte, http.Header, error) {
	request := command.Request{Path: wire.PathAvailabilityReport, Query: query}
	body, header, err := r.Call(ctx, request)
	if c.everywhere && errors.Is(err, wire.CodeForbidden) {
		if ns := coveredNamespace(ctx, r); ns != "" {
			query.Set("ns", ns)
			body, header, err = r.Call(ctx, request)
		}
	}

	if errors.Is(err, wire.CodeNotFound) {
		err = errors.New("the node is too old for this command: upgrade it, or name a newer one with --addr; rollcall status NAME lists the outages of one thing")
	}
	return body, header, err
}

func (c *availabilityCommand) print(w io.Writer, report *wire.AvailabilityReport, body []byte, zone *time.Location) error {
	if c.WantsCSV() {
		return availability.WriteCSV(w, report)
	}

	return c.Print(w, body, func(w io.Writer, wide bool) error {
		table := availabilityTable{report: report, zone: zone, place: "namespace " + c.Namespace(), wide: wide}
		if c.everywhere {
			table.place = "all namespaces"
			table.withNS = true
		}
		return table.print(w)
	})
}

// checkNames fails if a name has no row, so that a mistyped one is not missing from a report unnoticed.
func (c *availabilityCommand) checkNames(report *wire.AvailabilityReport, names []string) error {
	missing := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.ContainsFunc(report.Things, func(t wire.ThingAvailability) bool {
			return t.Name == name || t.Kind == thing.Machine && strings.EqualFold(t.Name, name)
		})
	})
	if len(missing) == 0 {
		return nil
	}

	advice := "without a name, the command lists all that existed"
	if kind := thing.ParseKind(missing[0]); slices.Contains(thing.Reported, kind) {
		advice = "to select a kind, use --kind " + kind
	}

	kinds := cmp.Or(strings.Join(c.kinds, " or "), "service, machine or job")
	return exit.WithCode(exit.NotAlive, fmt.Errorf("no %s was called %s in that range: %s", kinds, printable(command.JoinSome(missing)), advice))
}

// completeReported offers the names of services, machines and jobs, for every argument.
func completeReported(cmd *cobra.Command, _ []string, begin string) ([]string, cobra.ShellCompDirective) {
	return completeNames(cmd, strings.Join(thing.Reported, ","), begin)
}
