package lease

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
)

// shortageTimeout limits all requests of warnOfShortage together.
const shortageTimeout = time.Second

// warnOfShortage names the expectations that the drain of a lease leaves unmet, and that no silence covers.
// The drain has succeeded, so it says nothing about what it cannot read.
func warnOfShortage(cmd *cobra.Command, r *command.Client, l *wire.Lease) {
	ctx, cancel := context.WithTimeout(cmd.Context(), shortageTimeout)
	defer cancel()

	expected, _, err := command.RequestJSON[wire.Expectations](ctx, r, command.Request{Path: wire.PathExpectations})
	if err != nil || len(expected.Expectations) == 0 {
		return
	}
	silences, _, err := command.RequestJSON[wire.Silences](ctx, r, command.Request{Path: wire.PathSilences})
	if err != nil {
		return
	}
	drained := []wire.Lease{*l}
	if l.Service == catalog.AgentService { // the machine itself stays healthy
		drained, _ = listLeases(ctx, r, url.Values{"parent": {l.ID}})
	}

	for _, x := range expected.Expectations {
		missing := slices.DeleteFunc(slices.Clone(drained), func(l wire.Lease) bool { return !countsFor(&x, &l) || isSilenced(silences.Silences, &l) })
		if len(missing) == 0 {
			continue
		}

		trouble, match := x.Subject.Name+" is expected", wire.MatchID
		if x.Subject.Kind == wire.SubjectService {
			healthy, known := countHealthy(ctx, r, x.Subject.Name, drained)
			if !known || healthy >= x.Min {
				continue
			}
			trouble, match = fmt.Sprintf("service %s is left with %d healthy of its minimum of %d", x.Subject.Name, healthy, x.Min), wire.MatchService
		}
		grace := cmp.Or(time.Duration(x.GraceMS)*time.Millisecond, incident.DefaultGrace)
		cmd.PrintErrf("rollcall: warning: %s, so this drain pages after %s. To prevent that: rollcall silence --%s %s --for 1h%s\n",
			trouble, render.Duration(grace), match, command.ShellWord(x.Subject.Name), command.NSFlag(l.NS))
	}
}

func countsFor(x *wire.Expectation, l *wire.Lease) bool {
	return x.Subject == wire.Subject{Kind: wire.SubjectInstance, Name: l.ID} ||
		x.Subject == wire.Subject{Kind: wire.SubjectService, Name: l.Service} && l.Owner == ""
}

func isSilenced(silences []wire.Silence, l *wire.Lease) bool {
	f := wire.Failure{ID: l.ID, Tags: l.Tags, Host: l.Meta[hostname.MetaKey]}
	if l.Parent != nil {
		if node, isMachine := strings.CutPrefix(l.Parent.ID, catalog.MachineID("")); isMachine {
			f.Machine = node
		}
	}

	in := &wire.Incident{NS: l.NS, Service: l.Service, Failures: []wire.Failure{f}}
	return slices.ContainsFunc(silences, func(s wire.Silence) bool { return incident.Covers(s, in) })
}

// countHealthy leaves out the drained leases, whose new state the node may not have yet.
func countHealthy(ctx context.Context, r *command.Client, service string, drained []wire.Lease) (n int, known bool) {
	alive, known := listLeases(ctx, r, url.Values{"service": {service}, "state": {"alive"}})
	for _, l := range alive {
		if l.Owner == "" && !slices.ContainsFunc(drained, func(d wire.Lease) bool { return d.ID == l.ID }) {
			n++
		}
	}
	return n, known
}

// listLeases returns one page of leases, and whether those are all.
func listLeases(ctx context.Context, r *command.Client, query url.Values) (_ []wire.Lease, complete bool) {
	query.Set("limit", strconv.Itoa(wire.MaxLimit))
	page, _, err := command.RequestJSON[wire.AlivePage](ctx, r, command.Request{Path: wire.PathAlive, Query: query})
	if err != nil {
		return nil, false
	}
	return page.Alive, page.NextCursor == ""
}
