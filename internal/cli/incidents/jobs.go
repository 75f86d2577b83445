package incidents

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/localzone"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// jobsCommand is rollcall jobs, or jobs show.
type jobsCommand struct {
	command.Remote
	command.Consistency
	service string
}

func newJobsCmd() *cobra.Command {
	var c, one jobsCommand
	cmd := c.Bind(&cobra.Command{
		Use:     "jobs",
		Short:   "List the cron jobs, the failed and late ones first",
		Example: "  rollcall jobs --service cron\n  rollcall jobs show backup\n  rollcall jobs pause backup",
	}, c.list, &c.Consistency)
	cmd.Flags().StringVar(&c.service, "service", "", "only the jobs of this service")
	command.RefuseEmpty(cmd, "service")
	retire := newJobActionCmd("retire", http.MethodDelete, "", "Remove jobs with their leases, runs and expectations, and end their incidents")
	retire.SuggestFor = []string{"rm", "remove", "delete"}
	cmd.AddCommand(
		one.Bind(&cobra.Command{Use: "show ID", Short: "Show the last runs of a job, with their output", ValidArgsFunction: command.CompleteFirst(completeJobs)}, one.show, &one.Consistency),
		newJobActionCmd("pause", http.MethodPost, "/pause", "End the incidents of jobs, and open none until they are resumed"),
		newJobActionCmd("resume", http.MethodPost, "/resume", "Watch paused jobs again, and report those that are still failed, hung or late"),
		retire,
	)
	return cmd
}

func newJobActionCmd(verb, method, suffix, short string) *cobra.Command {
	var c command.Remote
	return c.Bind(&cobra.Command{
		Use: verb + " ID...", Short: short, Args: command.RequireArgs(1, math.MaxInt, "ID..."), ValidArgsFunction: command.CompleteFirst(completeJobs),
	}, func(cmd *cobra.Command, r *command.Client, ids []string) error {
		for _, id := range ids {
			job, body, err := command.RequestJSON[wire.Job](cmd.Context(), r, command.Request{Method: method, Path: jobPath(id) + suffix})
			if err != nil {
				return err
			}
			if err := c.Printf(cmd.OutOrStdout(), body, "%s\n", describeAction(verb, job)); err != nil {
				return err
			}
		}
		return nil
	})
}

func describeAction(verb string, job *wire.Job) string {
	if verb == "resume" && isInTrouble(job) {
		return fmt.Sprintf("%s is resumed, and is %s until a run succeeds.", job.ID, job.State)
	}
	return fmt.Sprintf("%s is %sd.", job.ID, verb)
}

func isInTrouble(job *wire.Job) bool {
	return job.State == wire.JobFailed || job.State == wire.JobHung || job.State == wire.JobLate
}

func jobPath(id string) string { return wire.PathJobs + "/" + url.PathEscape(id) }

func (c *jobsCommand) list(cmd *cobra.Command, r *command.Client, _ []string) error {
	query := c.Query()
	command.SetUnlessEmpty(query, "service", c.service)
	query.Set("limit", strconv.Itoa(wire.MaxLimit))
	list, seen := wire.Jobs{Jobs: []wire.Job{}}, map[string]bool{}
	for offset, warnings := 0, cmd.ErrOrStderr(); ; warnings = io.Discard {
		query.Set("offset", strconv.Itoa(offset))
		page, err := fetch[wire.Jobs](cmd.Context(), r, wire.PathJobs, query, warnings)
		if err != nil {
			return err
		}
		for _, job := range page.Jobs {
			if !seen[job.ID] { // a change of state moves jobs between pages
				list.Jobs, seen[job.ID] = append(list.Jobs, job), true
			}
		}
		list.Total, list.Counts = page.Total, page.Counts
		if offset += len(page.Jobs); offset >= page.Total || len(page.Jobs) == 0 {
			break
		}
	}

	defer c.HintAtScope(cmd, r, len(list.Jobs), thing.Job)
	switch {
	case len(list.Jobs) > 0:
		return c.Print(cmd.OutOrStdout(), list, func(w io.Writer, wide bool) error { return printJobs(w, wide, list.Jobs...) })
	case c.service != "":
		return c.Printf(cmd.OutOrStdout(), list, "Service %s has no jobs.\n", c.service)
	}
	return c.Printf(cmd.OutOrStdout(), list, "Namespace %s has no jobs.\n", c.Namespace())
}

func printJobs(w io.Writer, wide bool, jobs ...wire.Job) error {
	t := render.NewExtendedTable(w, wide, []string{"ID", "STATE", "SCHEDULE", "LAST RUN", "DURATION", "NEXT DUE"}, "LAST SUCCESS")
	for _, job := range jobs {
		last, duration := cmp.Or(job.LastRun, &wire.Run{}), ""
		if last.DurationMS > 0 {
			duration = render.Milliseconds(last.DurationMS)
		}
		t.AddRow(job.ID, job.State, render.Schedule(job.Timing), render.Minute(cmp.Or(last.StartedAt, last.EndedAt)), duration, render.Minute(job.DueAt),
			render.Minute(job.SucceededAt))
	}
	if err := t.Print(); err != nil {
		return err
	}

	for _, job := range jobs {
		if job.Warning != "" {
			fmt.Fprintf(w, "\nWarning: %s\n", render.Printable(job.ID+" "+job.Warning))
		}
	}
	return nil
}

func (c *jobsCommand) show(cmd *cobra.Command, r *command.Client, args []string) error {
	job, err := fetch[wire.Job](cmd.Context(), r, jobPath(args[0]), c.Query(), cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	var b strings.Builder
	_ = printJobs(&b, c.WantsWide(), *job) // a Builder does not fail
	if job.RetryUntil != 0 {
		fmt.Fprintf(&b, "\nA failed run awaits its retry until %s.\n", render.Minute(job.RetryUntil))
	}
	if len(job.Runs) > 0 {
		b.WriteString("\n")
	}
	for _, run := range job.Runs {
		line := formatRunTime(cmp.Or(run.StartedAt, run.EndedAt), job.TZ) + "  " + run.Result
		if run.Host != "" && run.Result != wire.RunHung { // its reason names the host
			line += " on " + run.Host
		}
		if run.DurationMS > 0 {
			line += " after " + render.Milliseconds(run.DurationMS)
		}
		fmt.Fprintf(&b, "%s\n%s", render.Printable(strings.TrimSuffix(line+": "+strings.TrimPrefix(run.Reason, run.Result+" "), ": ")), render.QuoteOutput(run.Output))
	}
	return c.Printf(cmd.OutOrStdout(), job, "%s", b.String())
}

// formatRunTime uses the zone of the job, as the reason of a run does.
func formatRunTime(t wire.Time, tz string) string {
	zone, err := time.LoadLocation(tz)
	if err != nil {
		zone = localzone.FromRule(tz)
	}

	if zone == nil || zone == time.UTC {
		return render.Time(t)
	}
	return words.Time(t.Time().In(zone))
}

func defaultGraceMS(t wire.Timing) int64 {
	if t.Schedule == "" {
		return 0
	}
	return wire.DefaultJobGrace.Milliseconds()
}

// formatSetting formats milliseconds without rounding, and 0 as "".
func formatSetting(ms int64) string {
	if ms == 0 {
		return ""
	}
	return render.Duration(time.Duration(ms) * time.Millisecond)
}

func completeJobs(r *command.Client, cmd *cobra.Command, begin string) (ids []string) {
	if list, err := fetch[wire.Jobs](cmd.Context(), r, wire.PathJobs, url.Values{"prefix": {begin}}, io.Discard); err == nil {
		for _, job := range list.Jobs {
			ids = append(ids, job.ID+"\t"+job.State)
		}
	}
	return ids
}
