package incidents

import (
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
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

const (
	maxExpiryWait = 30 * time.Second
	leasePoll     = 200 * time.Millisecond
	incidentLag   = time.Second // the leader evaluates every 200 ms

	// latePolls is how often retire finds a lease past its TTL before it ends that lease itself.
	// It gives a leader that has stalled briefly the time to expire the lease.
	latePolls = 15
)

// retireCommand is rollcall retire.
type retireCommand struct {
	command.Remote
	note command.Note
}

// retirement is one run of that command. Its exported fields are what -o json prints.
type retirement struct {
	Machine      string          `json:"machine"`
	EndedLease   bool            `json:"ended_lease"`
	LeftCatalog  bool            `json:"left_catalog"`
	Expectations []wire.Subject  `json:"deleted_expectations"`
	Drains       []string        `json:"ended_drains"`
	Dismissed    []wire.Incident `json:"dismissed"`
	Open         []openIncident  `json:"open"`

	client   *command.Client
	note     command.Note
	warnings io.Writer
	hadLease bool     // the cluster has its lease or an end record
	lines    []string // what has been done
}

type openIncident struct {
	wire.Incident
	Why string `json:"why"`
}

func newRetireCmd() *cobra.Command {
	var c retireCommand
	return c.Bind(&cobra.Command{
		Use:   "retire MACHINE",
		Short: "Remove a dead machine for good: from the catalog, the expectations and the incidents",
		Long: `Remove a dead machine from the Consul catalog, delete the expectations and kept drains of the machine and its instances,
and dismiss their incidents. An incident stays open if its service is below its declared minimum, or lacks other instances, too.
The command refuses a machine whose agent is alive. After a failure, run it again.`,
		Example:    "  rollcall retire db1 --reason 'decommissioned'",
		SuggestFor: []string{"decommission"},
	}, c.run, &c.note)
}

func (c *retireCommand) run(cmd *cobra.Command, r *command.Client, args []string) error {
	t := retirement{
		Machine: strings.TrimPrefix(strings.ToLower(args[0]), catalog.MachineID("")), client: r, note: c.note, warnings: cmd.ErrOrStderr(),
		Expectations: []wire.Subject{}, Drains: []string{}, Dismissed: []wire.Incident{}, Open: []openIncident{},
	}
	var err error
	for _, step := range []func(context.Context) error{t.endLease, t.leaveCatalog, t.deleteExpectations, t.endDrains, t.dismissIncidents} {
		if err = step(cmd.Context()); err != nil {
			break
		}
	}
	switch {
	case len(t.lines) > 0:
	case err != nil:
		return err
	case !t.hadLease:
		c.HintAtScope(cmd, r, 0, thing.Machine)
		return exit.WithCode(exit.NotAlive, fmt.Errorf("namespace %s knows no machine %q: give the --node of its agent; for a device or another owner, use rollcall forget", c.Namespace(), t.Machine))
	default:
		t.say("Nothing is left of %s.", t.Machine)
	}

	defer c.HintAtChoice(cmd)
	if printErr := c.Printf(cmd.OutOrStdout(), t, "%s\n", strings.Join(t.lines, "\n")); err == nil {
		return printErr
	}
	return fmt.Errorf("%s is retired only in part; run the command again: %w", t.Machine, err)
}

func (t *retirement) say(format string, args ...any) {
	t.lines = append(t.lines, render.Printable(fmt.Sprintf(format, args...)))
}

// owns reports whether an id is that of the machine's agent, or of one of its instances. Another program
// may hold an id of the same form.
func (t *retirement) owns(ctx context.Context, id string) bool {
	if id != catalog.MachineID(t.Machine) && !strings.HasSuffix(id, "@"+t.Machine) {
		return false
	}
	l, err := fetch[wire.Lease](ctx, t.client, command.LeasePath(id, ""), fromLeader(), io.Discard)
	return err != nil || l.Certificate != nil || l.Parent != nil && l.Parent.ID == catalog.MachineID(t.Machine)
}

func fromLeader() url.Values { return url.Values{"consistency": {"leader"}} }

func unlessNotFound(err error) error {
	if p, ok := errors.AsType[*wire.Problem](err); ok && p.Status == http.StatusNotFound {
		return nil
	}
	return err
}

// readAgent returns the lease of a machine's agent if it has not ended. known also counts an end record.
func (t *retirement) readAgent(ctx context.Context, machine string) (l *wire.Lease, known bool, err error) {
	l, err = fetch[wire.Lease](ctx, t.client, command.LeasePath(catalog.MachineID(machine), ""), fromLeader(), io.Discard)
	if err != nil || l.Certificate != nil {
		return nil, err == nil, unlessNotFound(err)
	}
	return l, true, nil
}

// endLease makes sure that the agent is dead. Only a renewal or the end of its TTL can tell, so it waits for either.
func (t *retirement) endLease(ctx context.Context) error {
	first, known, err := t.readAgent(ctx, t.Machine)
	t.hadLease = known
	l, deadline := first, time.Now().Add(maxExpiryWait+latePolls*leasePoll)
	for late := 0; l != nil && late < latePolls && l.HeldReason == ""; l, _, err = t.readAgent(ctx, t.Machine) {
		left := time.Duration(l.ExpiresInMS) * time.Millisecond
		if l.Epoch != first.Epoch || l.Renewals != first.Renewals || time.Until(deadline) < left {
			return fmt.Errorf("the agent of %s is alive: stop it, and run the command again; if it has just died, its lease ends in %s", t.Machine, render.Duration(left))
		}
		if l.Late {
			late++
		} else if l == first {
			fmt.Fprintf(t.warnings, "rollcall: waiting up to %s to see whether the agent of %s is alive\n", render.Duration(left), t.Machine)
		}
		backoff.Sleep(ctx, leasePoll)
	}
	if l == nil {
		return err
	}
	_, _, err = t.client.Call(ctx, command.Request{
		Method: http.MethodDelete, Path: command.LeasePath(l.ID, ""), Query: url.Values{"epoch": {strconv.FormatUint(l.Epoch, 10)}},
	})
	if t.EndedLease = err == nil; t.EndedLease {
		t.say("Ended the lease %s, which was past its TTL.", l.ID)
	} else if now, _, again := t.readAgent(ctx, t.Machine); now == nil && again == nil { // it has expired meanwhile
		return nil
	}
	return err
}

func (t *retirement) leaveCatalog(ctx context.Context) error {
	relay := wire.Relay{Method: http.MethodPut, Path: "/v1/agent/force-leave/" + url.PathEscape(t.Machine)}
	res, _, err := command.RequestJSON[wire.RelayResult](ctx, t.client, command.Request{Method: http.MethodPost, Path: wire.PathCatalogRelay, Body: relay})
	switch {
	case err != nil:
		return err
	case res.Status == http.StatusOK:
		t.LeftCatalog = true
		t.say("Removed %s from the Consul catalog.", t.Machine)
	case res.Status != http.StatusNotFound:
		return fmt.Errorf("remove %s from the Consul catalog: %s", t.Machine, strings.TrimSpace(res.Body))
	}
	return nil
}

func (t *retirement) deleteExpectations(ctx context.Context) error {
	list, err := fetch[wire.Expectations](ctx, t.client, wire.PathExpectations, fromLeader(), io.Discard)
	if err != nil {
		return err
	}
	for _, x := range list.Expectations {
		if s := x.Subject; s.Kind == wire.SubjectMachine && strings.EqualFold(s.Name, t.Machine) || s.Kind == wire.SubjectInstance && t.owns(ctx, s.Name) {
			if err := deleteExpectation(ctx, t.client, s); err != nil {
				return err
			}
			t.Expectations = append(t.Expectations, s)
			t.say("%s", strings.TrimSpace(describeDeleted(s)))
		}
	}
	return nil
}

// deleteExpectation deletes an expectation, unless somebody else was faster.
func deleteExpectation(ctx context.Context, r *command.Client, s wire.Subject) error {
	_, _, err := r.Call(ctx, command.Request{Method: http.MethodDelete, Path: wire.PathExpectations, Query: url.Values{"kind": {s.Kind}, "name": {s.Name}}})
	return unlessNotFound(err)
}

func (t *retirement) endDrains(ctx context.Context) error {
	list, err := fetch[wire.Drains](ctx, t.client, wire.PathDrains, fromLeader(), io.Discard)
	if err != nil {
		return err
	}
	for _, d := range list.Drains {
		if t.owns(ctx, d.ID) {
			_, _, err := t.client.Call(ctx, command.Request{Method: http.MethodDelete, Path: wire.PathDrains + "/" + url.PathEscape(d.ID)})
			if unlessNotFound(err) != nil {
				return err
			}
			t.Drains = append(t.Drains, d.ID)
			t.say("Ended the kept drain of %s.", d.ID)
		}
	}
	return nil
}

func (t *retirement) dismissIncidents(ctx context.Context) error {
	if t.hadLease || len(t.lines) > 0 {
		backoff.Sleep(ctx, incidentLag)
	}
	open, err := fetchIncidents(ctx, t.client, fromLeader(), 0, io.Discard)
	if err != nil {
		return err
	}
	expected, err := fetch[wire.Expectations](ctx, t.client, wire.PathExpectations, fromLeader(), io.Discard)
	if err != nil {
		return err
	}
	for _, in := range open.Incidents {
		lacking := slices.DeleteFunc(slices.Clone(in.Failures), func(f wire.Failure) bool { return f.BackAt != 0 })
		isMachine := in.Subject == wire.Subject{Kind: wire.SubjectMachine, Name: t.Machine}
		if !isMachine && !slices.ContainsFunc(lacking, func(f wire.Failure) bool { return f.Machine == t.Machine }) {
			continue
		}
		why := ""
		if i := slices.IndexFunc(expected.Expectations, func(x wire.Expectation) bool { return x.Subject == in.Subject && in.Healthy < x.Min }); i >= 0 {
			why = fmt.Sprintf("it has %d of the %d instances that are expected; start more, or lower --min with rollcall expect", in.Healthy, expected.Expectations[i].Min)
		} else if !isMachine {
			if why, err = t.findOtherFailure(ctx, lacking, in.Unlisted, open.Incidents); err != nil {
				return err
			}
		}
		if why != "" {
			t.Open = append(t.Open, openIncident{in, why})
			t.say("Incident %d of %s %s stays open: %s.", in.ID, in.Subject.Kind, in.Subject.Name, why)
			continue
		}
		ended, _, err := dismiss(ctx, t.client, strconv.FormatUint(in.ID, 10), t.note)
		if err != nil {
			return err
		}
		t.Dismissed = append(t.Dismissed, *ended)
		t.say("Incident %d has ended: %s.", ended.ID, ended.Summary)
	}
	return nil
}

// findOtherFailure describes a failure that neither this machine explains nor one that was retired before, or returns "".
func (t *retirement) findOtherFailure(ctx context.Context, lacking []wire.Failure, unlisted int, open []wire.Incident) (string, error) {
	for _, f := range lacking {
		if f.Machine == t.Machine {
			continue
		}
		other := wire.Subject{Kind: wire.SubjectMachine, Name: f.Machine}
		if f.Machine == "" || slices.ContainsFunc(open, func(in wire.Incident) bool { return in.Subject == other }) {
			return f.ID + " has failed, too", nil
		}
		if l, _, err := t.readAgent(ctx, f.Machine); l != nil || err != nil {
			return f.ID + " has failed, too", err
		}
	}
	if unlisted > 0 {
		return "it has more failures than it lists; end it with rollcall incidents dismiss", nil
	}
	return "", nil
}
