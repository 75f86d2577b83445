package query

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/alert"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/lib/textfile"
	"github.com/rollcall/rollcall/internal/lib/transfer"
	"github.com/rollcall/rollcall/internal/sdk/credentials"
)

// alertTypes are the values of --on that --format takes. Gaps are reported in any case, so
// --on gap leaves out all alerts about single instances.
var alertTypes = []string{onDied, "expired", "evicted", onCritical, eventGap}

// alertFlags are the flags by which rollcall watch --post sends alerts instead of events.
type alertFlags struct {
	format, dashboard             string
	minimums, labels              []string
	groupWait, grace, forgetAfter time.Duration
	owned, test, bySeverity       bool
}

func (a *alertFlags) AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&a.format, "format", "", "post alerts and recoveries instead of events, for this receiver: alertmanager, slack or ntfy")
	f.StringSliceVar(&a.minimums, "min-instances", nil, "alert when SERVICE has fewer than N instances in service: N, or SERVICE=N; comma-separated or repeated")
	f.DurationVar(&a.grace, "grace", incident.DefaultGrace, "how long a service may be below --min-instances, and a new instance may be critical")
	f.DurationVar(&a.groupWait, "group-wait", 3*time.Second, "send alerts when no more have come for this long, or after five times as long")
	f.DurationVar(&a.forgetAfter, "forget-after", 0, "end the alert of a dead instance that is not back after this long (default: never)")
	f.StringArrayVar(&a.labels, "label", nil, "add NAME=VALUE to each alert, such as cluster=prod; may be repeated")
	f.StringVar(&a.dashboard, "dashboard-url", "", "link alerts to the dashboard at this URL, or to none if it is empty (default: the first --addr, unless that is loopback)")
	f.BoolVar(&a.owned, "include-owned", false, "also alert on leases that have an owner, such as people's devices")
	f.BoolVar(&a.bySeverity, "by-severity", true, "send a failure as a warning, and only an outage as critical; with =false, each failure is critical")
	f.BoolVar(&a.test, "test", false, "send one test alert and exit")
	command.RefuseEmpty(cmd, "min-instances")
	command.AddPreRun(cmd, a.checkFlags)
}

func (a *alertFlags) checkFlags(cmd *cobra.Command) error {
	f := cmd.Flags()
	for _, name := range []string{"min-instances", "grace", "group-wait", "forget-after", "label", "dashboard-url", "include-owned", "by-severity", "test"} {
		if f.Changed(name) && !f.Changed("format") {
			return exit.Usagef("--%s needs --format and --post", name)
		}
	}
	switch {
	case !f.Changed("format"):
		return nil
	case !slices.Contains([]notify.Format{notify.Alertmanager, notify.Slack, notify.Ntfy}, notify.Format(a.format)):
		return exit.Usagef("--format %q: want alertmanager, slack or ntfy; without --format, --post sends each event as JSON", a.format)
	case !f.Changed("post"):
		return exit.Usagef("--format needs --post with the URL of the receiver; -o chooses how events are printed")
	case a.groupWait <= 0 || a.groupWait > time.Minute:
		return exit.Usagef("--group-wait must be more than 0 and at most 1m")
	case a.grace < 0:
		return exit.Usagef("--grace must be 0 or more")
	case f.Changed("forget-after") && a.forgetAfter <= 0:
		return exit.Usagef("--forget-after must be more than 0; leave it out to forget nothing")
	}
	return nil
}

// serviceName matches the names that a node accepts for a service.
var serviceName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

// parseMinimums parses --min-instances for a watch of one service, or of all if watched is "".
func parseMinimums(entries []string, watched string) (map[string]int, error) {
	minimums := map[string]int{}
	for _, entry := range command.TrimAll(entries) {
		service, number, named := strings.Cut(entry, "=")
		if !named {
			service, number = watched, entry
		}
		n, err := strconv.Atoi(number)
		switch {
		case err != nil || n < 1:
			return nil, exit.Usagef("--min-instances %q: want N or SERVICE=N, where N is 1 or more", entry)
		case service == "":
			return nil, exit.Usagef("--min-instances %q: name the service, as in --min-instances web=%d", entry, n)
		case !serviceName.MatchString(service):
			return nil, exit.Usagef("--min-instances %q: %q is not a valid service name", entry, service)
		case watched != "" && service != watched:
			return nil, exit.Usagef("--min-instances %q: this watch sees only %s; leave out SERVICE to watch all", entry, watched)
		case minimums[service] != 0:
			return nil, exit.Usagef("--min-instances names %s twice", service)
		}
		minimums[service] = n
	}
	return minimums, nil
}

func (c *watchCommand) alertRules(q clientsdk.WatchQuery) (rules alert.Rules, err error) {
	a := &c.alerts
	rules = alert.Rules{On: c.hook.on, Owned: a.owned || q.Owners != nil, Grace: a.grace, ForgetAfter: a.forgetAfter, Filter: q}
	for _, on := range rules.On {
		if !slices.Contains(alertTypes, on) {
			return rules, exit.Usagef("--on %q: with --format, want some of %s; recoveries are always sent", on, strings.Join(alertTypes, ", "))
		}
	}
	if len(rules.On) == 0 {
		rules.On = []string{onDied, onCritical}
	}
	rules.Minimums, err = parseMinimums(a.minimums, q.Service)
	return rules, err
}

func (c *watchCommand) alertReceiver(cmd *cobra.Command) (r notify.Receiver, err error) {
	h := &c.hook
	r = notify.Receiver{
		Format: notify.Format(c.alerts.format), NS: cmp.Or(c.Namespace(), wire.DefaultNS), GroupWait: c.alerts.groupWait,
		Timeout: h.timeout, RetryPause: h.pause, SkipFailed: h.skipFailed, Grace: c.alerts.grace, Uniform: !c.alerts.bySeverity,
		TimeoutName: "--hook-timeout", Advice: "check --post, --format and --header-file",
	}
	if cmd.Flags().Changed("tries") || h.skipFailed {
		r.Tries = h.tries
	}
	if r.Labels, err = notify.ParseLabels(c.alerts.labels); err != nil {
		return r, exit.Usagef("--label: %w", err)
	}
	if r.Dashboard, err = c.alertDashboard(cmd); err != nil {
		return r, err
	}
	if r.Target, err = h.openTarget(); err != nil {
		return r, err
	}
	if r.Target.URL, err = r.Format.Endpoint(r.Target.URL); err != nil {
		return r, exit.Usagef("--post: %w", err)
	}
	return r, nil
}

func (c *watchCommand) alertDashboard(cmd *cobra.Command) (notify.Dashboard, error) {
	if !cmd.Flags().Changed("dashboard-url") {
		resolved, err := credentials.Of(c.ClientConfig()) // completes an address such as n1
		if err != nil {
			return "", err
		}
		return notify.DashboardOf(resolved.Endpoints()[0]), nil
	}
	if c.alerts.dashboard == "" {
		return "", nil
	}
	dashboard, err := notify.ParseDashboard(c.alerts.dashboard)
	if err != nil {
		return "", exit.Usagef("--dashboard-url: %w", err)
	}
	return dashboard, nil
}

// runNotifier is rollcall watch with --format.
func (c *watchCommand) runNotifier(cmd *cobra.Command, r *command.Client, q clientsdk.WatchQuery) (err error) {
	saved := alert.State{Revision: q.After}
	n := alert.Notifier{
		Log:       command.NewImpatientWriter(cmd.ErrOrStderr()),
		Namespace: c.Namespace,
		Watch: func(ctx context.Context, after *uint64) iter.Seq2[clientsdk.Change, error] {
			q := q
			q.After, q.Bookmarks = after, true
			return r.Watch(ctx, q)
		},
		Probe: func(ctx context.Context) error {
			_, _, err := r.Call(ctx, command.Request{Path: wire.PathAlive, Query: url.Values{"limit": {"1"}, "consistency": {"leader"}}})
			return err
		},
		Get: func(ctx context.Context, path string, query url.Values, body any) error {
			ctx = transfer.With(ctx, &transfer.Request{Deadline: cmd.Flags().Changed("timeout")})
			data, _, err := r.Call(ctx, command.Request{Path: path, Query: query})
			if err != nil {
				return err
			}
			return json.Unmarshal(data, body)
		},
	}
	if n.Rules, err = c.alertRules(q); err != nil {
		return err
	}
	if n.Receiver, err = c.alertReceiver(cmd); err != nil {
		return err
	}
	if c.alerts.test {
		if err := n.Receiver.SendTest(context.WithoutCancel(cmd.Context()), "This is a test. Alerts from rollcall watch will arrive here"); err != nil {
			return err
		}
		return printLine(cmd.OutOrStdout(), fmt.Sprintf("%s has accepted a test alert.", n.Receiver.Target.URL.Host))
	}
	if c.hook.statePath != "" {
		state, err := openWatchState(c.hook.statePath, watchFilterText(c.NS, q, c.hook.on), textfile.MaxSize)
		if err != nil {
			return err
		}
		defer state.close()
		if err := state.resumeIn(&c.Connection); err != nil {
			return err
		}
		if n.Save = state.saveAlerts; state.Revision != nil {
			saved = state.State
		}
	}
	return n.Run(cmd.Context(), saved)
}
