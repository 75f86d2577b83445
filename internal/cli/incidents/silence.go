package incidents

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
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/localzone"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
)

// matchFlags are the flags that name what a silence matches.
var matchFlags = []string{wire.MatchID, wire.MatchService, wire.MatchMachine, wire.MatchTag}

// silenceCommand is rollcall silence.
type silenceCommand struct {
	command.Remote
	command.Consistency
	note               command.Note
	length             time.Duration
	end                bool
	planned            bool
	from, schedule, tz string
}

func newSilenceCmd() *cobra.Command {
	var c silenceCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "silence [NAME]",
		Short: "Keep incidents from being reported for a while, or list the silences",
		Long: `Keep the incidents of NAME from being reported for a time. NAME is an id, a service, a machine, a job, a lock or a node;
--id, --service, --machine and --tag match only one kind of name. The incidents still open and are listed, and what is still
wrong when the silence ends is reported then. Silencing a name again replaces its silence. Without a name, list the silences.

A machine is named by its host name, with or without the domain, or by the --node of its agent. Its silence also covers
the services of that agent, and the commands and jobs that rollcall run, lock and ping start on it.

With --from the silence starts later, and with --schedule it recurs. Such plans replace only one with the same --from or
--schedule. --end ends what is in force and keeps the plans; with --from, --schedule or --planned it deletes plans.`,
		Example: "  rollcall silence db1 --for 2h --reason 'new disks'\n  rollcall silence --tag staging --for 7d\n" +
			"  rollcall silence db1 --from 8h --for 2h\n  rollcall silence db1 --schedule '0 2 * * sun' --tz Europe/Berlin --for 2h\n" +
			"  rollcall silence\n  rollcall silence db1 --end",
		SuggestFor: []string{"mute", "unmute", "snooze", "unsilence"},
	}, c.run, &c.note, &c.Consistency)
	f := cmd.Flags()
	f.DurationVar(&c.length, "for", 0, "how long the silence lasts, at most 30d")
	f.BoolVar(&c.end, "end", false, "end the silence now")
	f.StringVar(&c.from, "from", "", "when the silence starts: '2027-01-03 02:00' in local time, or 3h for in three hours")
	f.StringVar(&c.schedule, "schedule", "", "when the silence recurs: a cron expression in quotes, or @daily and the like")
	f.StringVar(&c.tz, "tz", "", "time zone of --schedule or --from, such as Europe/Berlin (default: the local zone)")
	f.BoolVar(&c.planned, "planned", false, "with --end, delete all plans of the name; with -o json, also list the plans")
	f.String(wire.MatchID, "", "silence this id")
	f.String(wire.MatchService, "", "silence this service")
	f.String(wire.MatchMachine, "", "silence this machine and all that runs on it")
	f.String(wire.MatchTag, "", "silence the instances with this tag")
	command.RefuseEmpty(cmd, append([]string{"from", "schedule", "tz"}, matchFlags...)...)
	return cmd
}

func (c *silenceCommand) run(cmd *cobra.Command, r *command.Client, names []string) error {
	match, timed := wire.MatchAny, cmd.Flags().Changed("for")
	for _, flag := range matchFlags {
		if f := cmd.Flags().Lookup(flag); f.Changed {
			match, names = flag, append(names, f.Value.String())
		}
	}
	switch {
	case len(names) == 0 && !timed && !c.end && c.note.Reason+c.from+c.schedule+c.tz == "":
		return c.list(cmd, r)
	case len(names) != 1:
		return exit.Usagef("silence wants exactly one of NAME, --id, --service, --machine and --tag")
	case timed == c.end:
		return exit.Usagef("silence wants either --for, such as --for 2h, or --end; without a name it lists the silences")
	case timed && (c.length < wire.MinSilence || c.length > wire.MaxSilence):
		return exit.Usagef("--for %s: want 1s to 30d", render.Duration(c.length))
	case c.from != "" && c.schedule != "":
		return exit.Usagef("--from and --schedule exclude each other")
	case c.from+c.schedule == "" && (c.tz != "" || c.planned && timed):
		return exit.Usagef("a planned silence wants --from or --schedule")
	}
	want := &wire.NewSilence{Match: match, Name: names[0], ForMS: c.length.Milliseconds(), Reason: c.note.Reason, Author: c.note.Author}
	if err := c.readPlan(cmd, want); err != nil {
		return err
	}
	if c.end {
		return c.endEarly(cmd, r, want)
	}
	return c.set(cmd, r, want)
}

// readPlan adds --from, --schedule and --tz to a request.
func (c *silenceCommand) readPlan(cmd *cobra.Command, s *wire.NewSilence) error {
	if c.schedule != "" {
		s.Schedule = cmp.Or(strings.Join(strings.Fields(c.schedule), " "), c.schedule)
		s.TZ = cmp.Or(c.tz, localzone.OfProcess())
	}
	if c.from == "" {
		return nil
	}

	clock := flagparse.ClockOf(cmd)
	if c.tz != "" {
		zone, _ := time.LoadLocation(c.tz) // nil after an error
		clock.Zone = cmp.Or(zone, localzone.FromRule(c.tz))
		if clock.Zone == nil {
			return exit.Usagef("--tz %q: want the name of a time zone, such as Europe/Berlin or UTC", c.tz)
		}
	}

	from, err := clock.Future("--from", c.from)
	s.From = max(1, wire.Time(from.UnixMilli())) // 0 would mean now
	return err
}

func (c *silenceCommand) set(cmd *cobra.Command, r *command.Client, want *wire.NewSilence) error {
	s, body, err := command.RequestJSON[wire.Silence](cmd.Context(), r, command.Request{Method: http.MethodPost, Path: wire.PathSilences, Body: want})
	if p, ok := errors.AsType[*wire.Problem](err); ok && p.Field == "tz" && c.tz == "" {
		return exit.Usagef("the cluster does not know the local time zone %q: add --tz, such as --tz Europe/Berlin", want.TZ)
	}
	if err != nil {
		return err
	}

	defer warnOfSpared(cmd, r, *s)

	text := "Silenced " + describeTimes(s) + ".\n"
	switch found, note, err := findMatches(cmd.Context(), r, s, command.ShowsHints(cmd)); {
	case err != nil:
		defer fmt.Fprintf(cmd.ErrOrStderr(), "rollcall: the silence is set, but what it matches is unknown: %v\n", err)
	case len(found) == 0 && note != "":
		defer cmd.PrintErrln("rollcall: there is nothing to silence:", render.Printable(note)+"; end the silence with --end")
	case len(found) == 0:
		defer fmt.Fprintf(cmd.ErrOrStderr(), "rollcall: the silence matches nothing in namespace %s now: check the name, or end it with --end\n", s.NS)
	default:
		text += "It matches " + render.Printable(strings.Join(found, ", ")) + ".\n"
		if note != "" {
			defer cmd.PrintErrln("rollcall:", render.Printable(note))
		}
	}
	return c.Printf(cmd.OutOrStdout(), body, "%s", text)
}

func describeSilence(s *wire.Silence) string {
	return render.Printable(strings.TrimPrefix(s.Match+" "+s.Name, wire.MatchAny+" "))
}

func describeTimes(s *wire.Silence) string {
	text := "until " + render.Minute(s.Until)
	if isPlan(*s) {
		text = "from " + formatStart(s.From) + " " + text
	}
	if s.Schedule != "" {
		text += render.Printable(fmt.Sprintf(", and then on the schedule %s (%s)", s.Schedule, s.TZ))
	}
	return describeSilence(s) + " " + text
}

// formatStart keeps the seconds of a plan's start, because --end --from needs them.
func formatStart(from wire.Time) string {
	if from.Time().Second() != 0 {
		return words.Time(from.Time())
	}
	return render.Minute(from)
}

// describePlan returns the flags that set a planned silence.
func describePlan(s *wire.Silence) string {
	if s.Schedule != "" {
		return fmt.Sprintf("--schedule '%s' --tz %s --for %s", s.Schedule, command.ShellWord(s.TZ), render.Duration(time.Duration(s.ForMS)*time.Millisecond))
	}
	return fmt.Sprintf("--from %s --for %s", s.From.Time().Format(time.RFC3339Nano), render.Duration(s.Until.Time().Sub(s.From.Time())))
}

// fetchSilences returns the silences in force, and all with the planned ones.
func fetchSilences(ctx context.Context, r *command.Client, query url.Values, warnings io.Writer) (inForce, all *wire.Silences, err error) {
	if inForce, err = fetch[wire.Silences](ctx, r, wire.PathSilences, query, warnings); err != nil {
		return nil, nil, err
	}
	query.Set("planned", "true")
	all, err = fetch[wire.Silences](ctx, r, wire.PathSilences, query, io.Discard)
	return inForce, all, err
}

func (c *silenceCommand) list(cmd *cobra.Command, r *command.Client) error {
	inForce, all, err := fetchSilences(cmd.Context(), r, c.Query(), cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	defer warnOfSpared(cmd, r, all.Silences...)

	list := inForce
	if c.planned {
		list = all
	}
	defer c.HintAtScope(cmd, r, len(all.Silences))
	if len(all.Silences) == 0 {
		return c.Printf(cmd.OutOrStdout(), list, "Namespace %s has no silences.\n", c.Namespace())
	}
	return c.Print(cmd.OutOrStdout(), list, func(w io.Writer, _ bool) error {
		t := render.NewTable(w, "NAME", "MATCH", "UNTIL (UTC)", "AUTHOR", "REASON")
		for _, s := range inForce.Silences {
			t.AddRow(s.Name, s.Match, render.SecondCell(s.Until), s.Author, s.Reason)
		}
		if len(inForce.Silences) == 0 {
			fmt.Fprintln(w, "No silence is in force.")
		} else if err := t.Print(); err != nil || !slices.ContainsFunc(all.Silences, isPlan) {
			return err
		}
		fmt.Fprintln(w)
		t = render.NewTable(w, "PLANNED", "MATCH", "FROM (UTC)", "PLAN", "AUTHOR", "REASON")
		for _, s := range all.Silences {
			if isPlan(s) {
				t.AddRow(s.Name, s.Match, render.SecondCell(s.From), describePlan(&s), s.Author, s.Reason)
			}
		}
		return t.Print()
	})
}

func isPlan(s wire.Silence) bool { return s.From != 0 }

// endEarly ends the silences of a name that are in force, or deletes the plans that the flags name. For
// wire.MatchAny it does so whatever they match.
func (c *silenceCommand) endEarly(cmd *cobra.Command, r *command.Client, want *wire.NewSilence) error {
	inForce, all, err := fetchSilences(cmd.Context(), r, url.Values{"consistency": {"leader"}}, io.Discard)
	if err != nil {
		return err
	}
	isOther := func(s wire.Silence) bool {
		named := s.Name == want.Name || s.Match == wire.MatchMachine && strings.EqualFold(s.Name, want.Name) ||
			s.Match == wire.MatchAny && lockname.Key(s.Name) == lockname.Key(want.Name)
		return !named || want.Match != wire.MatchAny && want.Match != s.Match
	}
	ofPlans, list := c.planned || want.From != 0 || want.Schedule != "", inForce.Silences
	if ofPlans {
		list = all.Silences
	}
	result := exit.NotAlivef("namespace %s has no silence of %s to end: rollcall silence lists them, and --end --planned deletes the planned ones",
		c.Namespace(), describeSilence(&wire.Silence{Match: want.Match, Name: want.Name}))
	asked := map[string]bool{} // one request ends a bound token's silence and an operator's
	for _, s := range list {
		shown := s
		if s.Name == lockname.Key(want.Name) { // a stored silence may have only the key of a lock
			shown.Name = want.Name
		}

		query, text := url.Values{"match": {s.Match}, "name": {s.Name}}, "Ended the silence of "+describeSilence(&shown)
		switch {
		case isOther(s), ofPlans && !isPlan(s), want.Schedule != "" && s.Schedule != want.Schedule, want.From != 0 && (s.From != want.From || s.Schedule != ""):
			continue
		case ofPlans:
			query["from"], query["schedule"] = []string{s.From.Time().Format(time.RFC3339Nano)}, []string{s.Schedule}
			text = "Deleted the planned silence of " + describeSilence(&shown) + ": " + render.Printable(describePlan(&s))
		}
		if asked[query.Encode()] {
			continue
		}
		asked[query.Encode()] = true

		body, _, err := r.Call(cmd.Context(), command.Request{Method: http.MethodDelete, Path: wire.PathSilences, Query: query})
		if err != nil {
			return err
		}
		result = c.Printf(cmd.OutOrStdout(), body, "%s.\n", text)
	}
	if result != nil || c.WantsJSON() {
		return result
	}
	if _, all, err = fetchSilences(cmd.Context(), r, url.Values{"consistency": {"leader"}}, io.Discard); err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "rollcall: which silences remain is unknown: %v\n", err)
		return nil
	}
	for _, s := range slices.DeleteFunc(all.Silences, isOther) {
		state := "in force"
		if isPlan(s) {
			state = "planned"
		}
		fmt.Fprintf(cmd.OutOrStdout(), "Still %s: %s.\n", state, describeTimes(&s))
	}
	return nil
}
