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
	"github.com/rollcall/rollcall/registry/lease"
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
		drained = slices.DeleteFunc(drained, isWatcher) // these continue
	}

	for _, x := range expected.Expectations {
		missing := slices.DeleteFunc(slices.Clone(drained), func(l wire.Lease) bool { return !isAbout(&x, &l) || isSilenced(silences.Silences, &l) })
		if len(missing) == 0 {
			continue
		}

		trouble, match := x.Subject.Name+" is expected", wire.MatchID
		if x.Subject.Kind == wire.SubjectService {
			if isWatcher(missing[0]) && isRunning(ctx, r, x.Subject.Name) { // the minimum is that of the instances
				continue
			}

			alive, known := listLeases(ctx, r, url.Values{"service": {missing[0].Service}, "state": {"alive"}})
			counts := minimumCounts(slices.Concat(alive, missing), expected.Expectations)
			healthy := countHealthy(alive, drained, counts)
			if !known || healthy >= x.Min || !slices.ContainsFunc(missing, counts) {
				continue
			}
			trouble, match = fmt.Sprintf("service %s is left with %d healthy of its minimum of %d", x.Subject.Name, healthy, x.Min), wire.MatchService
		}
		grace := cmp.Or(time.Duration(x.GraceMS)*time.Millisecond, incident.DefaultGrace)
		cmd.PrintErrf("rollcall: warning: %s, so this drain pages after %s. To prevent that: rollcall silence --%s %s --for 1h%s\n",
			trouble, render.Duration(grace), match, command.ShellWord(x.Subject.Name), command.NSFlag(l.NS))
	}
}

func isWatcher(l wire.Lease) bool {
	_, isWatched := catalog.CutWatched(l.Service)
	return isWatched
}

func isAbout(x *wire.Expectation, l *wire.Lease) bool {
	return x.Subject == wire.Subject{Kind: wire.SubjectInstance, Name: l.ID} ||
		x.Subject == wire.Subject{Kind: wire.SubjectService, Name: catalog.ServiceName(l.Service)}
}

func isRunning(ctx context.Context, r *command.Client, service string) bool {
	leases, _ := listLeases(ctx, r, url.Values{"service": {service}})
	return len(leases) > 0
}

// minimumCounts returns the test for the leases that count towards the minimum of their service: its instances, or
// without any, its devices.
func minimumCounts(ofService []wire.Lease, declared []wire.Expectation) func(wire.Lease) bool {
	isInstance := func(l wire.Lease) bool {
		kind := incident.KindOfWire(&l)
		return kind == lease.Instance || kind == lease.Machine
	}
	if slices.ContainsFunc(ofService, isInstance) {
		return isInstance
	}

	return func(l wire.Lease) bool {
		declares := func(x wire.Expectation) bool {
			return x.Subject == wire.Subject{Kind: wire.SubjectInstance, Name: l.ID}
		}
		kind := incident.KindOfWire(&l)
		return kind == lease.Device || kind == lease.Presence && slices.ContainsFunc(declared, declares)
	}
}

func isSilenced(silences []wire.Silence, l *wire.Lease) bool {
	f := wire.Failure{ID: l.ID, Tags: l.Tags, Host: l.Meta[hostname.MetaKey]}
	if l.Parent != nil {
		if node, isMachine := strings.CutPrefix(l.Parent.ID, catalog.MachineID("")); isMachine {
			f.Machine = node
		}
	}

	in := &wire.Incident{NS: l.NS, Service: catalog.ServiceName(l.Service), Failures: []wire.Failure{f}}
	return slices.ContainsFunc(silences, func(s wire.Silence) bool { return incident.Covers(s, in) })
}

// countHealthy leaves out the drained leases, whose new state the node may not have yet.
func countHealthy(alive, drained []wire.Lease, counts func(wire.Lease) bool) (n int) {
	for _, l := range alive {
		if counts(l) && !slices.ContainsFunc(drained, func(d wire.Lease) bool { return d.ID == l.ID }) {
			n++
		}
	}
	return n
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
