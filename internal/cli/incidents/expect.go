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
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
)

// kinds are the words for what can be expected, on the command line and in a file.
var kinds = []string{wire.SubjectService, wire.SubjectMachine, "id", wire.SubjectJob, wire.SubjectLock, wire.SubjectInstance}

// newExpectation returns an expectation with the defaults of its kind, which is one of kinds.
func newExpectation(kind, name string) wire.Expectation {
	x := wire.Expectation{Subject: wire.Subject{Kind: kind, Name: name}}
	switch kind {
	case "id":
		x.Subject.Kind = wire.SubjectInstance
	case wire.SubjectService:
		x.Min = 1
	case wire.SubjectLock:
		if x.Subject.Name = lockname.Key(name); x.Subject.Name != name {
			x.LockName = name
		}
	}
	return x
}

// expectCommand is rollcall expect.
type expectCommand struct {
	command.Remote
	command.Consistency
	minimum, tolerate         int
	grace, ttl, maxDuration   time.Duration
	schedule, tz, service     string
	tags                      []string
	file                      string
	prune, remove, awaitRetry bool
	dryRun                    bool
}

func newExpectCmd() *cobra.Command {
	var c expectCommand
	c.DataOnStdin = func([]string) bool { return c.file == "-" }
	cmd := c.Bind(&cobra.Command{
		Use:   "expect [KIND NAME...]",
		Short: "Declare what must be running, or list the expectations",
		Long: `Declare that a service, machine, id, job or lock must be there. If it is missing for the grace, an incident opens, even
after a clean shutdown. Declaring a name again replaces its expectation. Without arguments, list the expectations.
A job must run on its --schedule, or within its --ttl, even if it has never run. These values override those of its pings.
Deleting the expectation retires a job whose pings give no schedule or TTL in its place.

--file declares all expectations of a YAML file, or none if one is wrong. It also takes what the list prints with -o json.

  expectations:
    - service: web
      min: 3
      grace: 2m
    - machine: db1
    - job: backup
      schedule: "0 3 * * 1-5"
      tz: Europe/Berlin
      max_duration: 2h
      service: db
      tags: [team-storage]
      tolerate: 1`,
		Example: "  rollcall expect service web --min 3 --grace 2m\n  rollcall expect machine db1 db2\n  rollcall expect lock cron --delete\n  rollcall expect -f expected.yaml --prune --dry-run",
		Args:    cobra.ArbitraryArgs,
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return kinds, cobra.ShellCompDirectiveNoFileComp
		},
	}, c.run, &c.Consistency)
	f := cmd.Flags()
	f.IntVar(&c.minimum, "min", 1, "the least number of healthy instances of a service, or of online devices of a fleet; jobs and people never count. With 0 it may scale to zero, so that a clean stop of its last server is no outage")
	f.IntVar(&c.tolerate, "tolerate", 0, "how many failures in a row open no incident")
	f.DurationVar(&c.grace, "grace", 0, "how long it may be missing; "+render.Duration(incident.DefaultGrace)+" unless set. For a job, how late a run may be; "+render.Duration(wire.DefaultJobGrace)+" with a schedule")
	f.StringVar(&c.schedule, "schedule", "", "when a job runs: a cron expression in quotes, or @daily and the like")
	f.StringVar(&c.tz, "tz", "", "time zone of the schedule, such as Europe/Berlin (default: as its pings say, or UTC)")
	f.DurationVar(&c.ttl, "ttl", 0, "longest time between two runs of a job, in place of --schedule")
	f.DurationVar(&c.maxDuration, "max-duration", 0, "how long a run of a job may take (default: as its pings say, or the grace)")
	f.StringVar(&c.service, "service", "", "service of a job, for filters and tokens (default: as its pings say)")
	f.StringArrayVar(&c.tags, "tag", nil, "tag of a job; may be repeated (default: as its pings say)")
	f.BoolVar(&c.awaitRetry, "await-retry", false, "alert of a job's failure only if no retry has succeeded when the grace ends")
	f.BoolVar(&c.remove, "delete", false, "delete the expectations of these names")
	f.StringVarP(&c.file, "file", "f", "", "declare the expectations in this file; - is standard input")
	f.BoolVar(&c.prune, "prune", false, "with --file: delete the namespace's other expectations")
	f.BoolVar(&c.dryRun, "dry-run", false, "let the cluster check the declaration, and show what would change")
	command.RefuseEmpty(cmd, "file", "schedule", "tz", "service")
	return cmd
}

func (c *expectCommand) run(cmd *cobra.Command, r *command.Client, args []string) error {
	given := cmd.Flags().Changed
	ofJob := slices.ContainsFunc([]string{"schedule", "tz", "ttl", "max-duration", "service", "tag", "await-retry"}, given)
	tuned := ofJob || given("min") || given("tolerate") || given("grace")
	switch {
	case c.file != "" && (len(args) > 0 || tuned || c.remove):
		return exit.Usagef("--file excludes arguments, --delete, and values such as --min and --grace")
	case c.file != "":
		list, places, err := readFile(c.file, cmd.InOrStdin())
		if err != nil {
			return exit.WithCode(exit.Usage, err)
		}
		return c.declare(cmd, r, list, places)
	case c.prune:
		return exit.Usagef("--prune needs --file")
	case c.dryRun && (c.remove || len(args) == 0):
		return exit.Usagef("--dry-run needs --file or names to declare, and excludes --delete")
	case len(args) == 0 && !tuned && !c.remove:
		return c.list(cmd, r)
	case len(args) < 2 || !slices.Contains(kinds, args[0]):
		return exit.Usagef("expect wants service, machine, id, job or lock, and then names, such as: rollcall expect service web --min 3")
	case c.remove && tuned:
		return exit.Usagef("--delete excludes values such as --min and --grace")
	case ofJob && args[0] != wire.SubjectJob:
		return exit.Usagef("--schedule, --tz, --ttl, --max-duration, --service, --tag and --await-retry apply only to a job")
	case c.grace < 0 || c.grace > wire.MaxGrace:
		return exit.Usagef("--grace %s: want 0s to 30d", render.Duration(c.grace))
	}
	var list []wire.Expectation
	for _, name := range args[1:] {
		x := newExpectation(args[0], name)
		x.Schedule, x.TZ, x.TTLMS, x.MaxDurationMS = c.schedule, c.tz, command.CeilMilliseconds(c.ttl), command.CeilMilliseconds(c.maxDuration)
		if x.Service, x.AwaitRetry = c.service, c.awaitRetry; len(c.tags) > 0 {
			x.Tags = &c.tags
		}
		if x.Tolerate, x.GraceMS = c.tolerate, command.CeilMilliseconds(c.grace); given("min") {
			x.Min = c.minimum
		}
		list = append(list, x)
	}
	if c.remove {
		return c.withdraw(cmd, r, list)
	}
	return c.declare(cmd, r, list, nil)
}

// refusedItem returns the index of the expectation that err is about, and the complaint without the
// path of its field.
func refusedItem(err error) (index int, complaint string, ok bool) {
	const path = "expectations[%d]"

	p, ok := errors.AsType[*wire.Problem](err)
	if !ok {
		return 0, "", false
	}
	if _, err := fmt.Sscanf(p.Field, path, &index); err != nil || index < 0 {
		return 0, "", false
	}

	complaint = strings.TrimPrefix(p.Detail, fmt.Sprintf(path+": ", index))
	return index, strings.TrimPrefix(complaint, "subject: "), true
}

// declare sends expectations. places says where each stands in a file, if there is one.
func (c *expectCommand) declare(cmd *cobra.Command, r *command.Client, list []wire.Expectation, places []string) error {
	declaration := wire.Declaration{Expectations: list, Prune: c.prune, DryRun: c.dryRun}
	request := command.Request{Method: http.MethodPost, Path: wire.PathExpectations, Body: declaration}
	done, body, err := command.RequestJSON[wire.Declared](cmd.Context(), r, request)
	if i, complaint, ok := refusedItem(err); ok {
		switch {
		case i < len(places):
			return exit.Usagef("%s: %s", places[i], complaint)
		case i < len(list):
			return exit.Usagef("%s %q: %s", list[i].Subject.Kind, list[i].Subject.Name, complaint)
		}
	}
	if err != nil {
		return err
	}

	defer command.Hint(cmd, func(ctx context.Context) []string { return hintAtMissingAgents(ctx, r, c.Namespace(), list) })
	switch {
	case c.dryRun:
		return c.Printf(cmd.OutOrStdout(), body, "%s", describeDryRun(c.Namespace(), done))
	case c.file != "":
		return c.Printf(cmd.OutOrStdout(), body, "%s", describeDeclared(c.Namespace(), done))
	}
	return c.printTable(cmd, body, done.Expectations)
}

func (c *expectCommand) withdraw(cmd *cobra.Command, r *command.Client, list []wire.Expectation) error {
	for _, x := range list {
		deleted, body, err := command.RequestJSON[wire.Expectation](cmd.Context(), r, command.Request{
			Method: http.MethodDelete, Path: wire.PathExpectations, Query: url.Values{"kind": {x.Subject.Kind}, "name": {x.Subject.Name}},
		})
		if err != nil {
			return err
		}

		deleted.LockName = cmp.Or(x.LockName, deleted.LockName)
		job, err := fetchRemainingJob(cmd.Context(), r, deleted.Subject)
		if err != nil {
			return fmt.Errorf("the expectation of %s is deleted, but what remains of the job is unknown: %w", nameSubject(deleted), err)
		}
		if err := c.Printf(cmd.OutOrStdout(), body, "%s", describeWithdrawn(deleted, job)); err != nil {
			return err
		}
	}
	return nil
}

// fetchRemainingJob returns the job of a deleted expectation, or nil if there is none.
func fetchRemainingJob(ctx context.Context, r *command.Client, s wire.Subject) (*wire.Job, error) {
	if s.Kind != wire.SubjectJob {
		return nil, nil
	}

	job, err := fetch[wire.Job](ctx, r, jobPath(s.Name), url.Values{"consistency": {"leader"}}, io.Discard)
	if errors.Is(err, wire.CodeNotFound) {
		return nil, nil
	}
	return job, err
}

func (c *expectCommand) list(cmd *cobra.Command, r *command.Client) error {
	list, err := fetch[wire.Expectations](cmd.Context(), r, wire.PathExpectations, c.Query(), cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	defer c.HintAtScope(cmd, r, len(list.Expectations))
	if len(list.Expectations) == 0 {
		return c.Printf(cmd.OutOrStdout(), list, "Namespace %s has no expectations.\n", c.Namespace())
	}
	return c.printTable(cmd, list, list.Expectations)
}

// printTable prints expectations, or with -o json the result.
func (c *expectCommand) printTable(cmd *cobra.Command, result any, list []wire.Expectation) error {
	var hints []string
	list = slices.Clone(list)
	for i, x := range list {
		list[i].Subject.Name, hints = command.LockCell(x.Subject.Name, x.LockName, hints)
	}

	defer command.Hint(cmd, func(context.Context) []string { return hints })
	return c.Print(cmd.OutOrStdout(), result, func(w io.Writer, _ bool) error { return printExpectations(w, list) })
}

func printExpectations(w io.Writer, list []wire.Expectation) error {
	t := render.NewTable(w, "KIND", "NAME", "MIN", "TOLERATE", "GRACE", "SCHEDULE", "MAX DURATION", "DECLARED (UTC)")
	for _, x := range list {
		grace := incident.DefaultGrace.Milliseconds()
		if x.Subject.Kind == wire.SubjectJob {
			grace = defaultGraceMS(x.Timing())
		}
		t.AddRow(x.Subject.Kind, x.Subject.Name, formatMinimum(&x), strconv.Itoa(x.Tolerate), formatSetting(cmp.Or(x.GraceMS, grace)),
			render.Schedule(x.Timing()), formatSetting(x.MaxDurationMS), render.SecondCell(x.CreatedAt))
	}
	return t.Print()
}
