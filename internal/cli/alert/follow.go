package alert

import (
	"context"
	"errors"
	"net/url"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const (
	// lagTries is how many snapshots may be older than the saved revision before that counts as a gap.
	lagTries = 5
	// refusedRounds is for how many probes a cluster is not asked for its incidents after it has refused.
	refusedRounds = 12
)

var errGap = errors.New("events were missed")

// update is a listing, a change after it, or the refusal that has ended a watch. Without any of
// these, it says that a listing is on its way.
type update struct {
	listing *listing
	change  *clientsdk.Change
	err     error
}

// listing is the cluster as of the revision at which the evaluation begins.
type listing struct {
	revision uint64
	leases   map[string]listed
	empty    bool // the watch matches no live lease
	gap      bool // events before it were missed

	// The events up to the revision backlog had happened already, from the time backlogAt on.
	backlog   uint64
	backlogAt wire.Time

	open     []wire.Incident // the cluster's; only if they are to be adopted
	silences []wire.Silence
}

type listed struct {
	incident.Lease
	grantedAt wire.Time
	details   *incident.Details // if it is critical
	guessed   bool              // its state is inferred from a later event
}

// follower reads the cluster for a notifier.
type follower struct {
	*Notifier
	updates chan<- update
}

func (f follower) send(ctx context.Context, u update) {
	if ctx.Err() != nil { // u may only say so
		return
	}
	select {
	case f.updates <- u:
	case <-ctx.Done():
	}
}

// run sends a listing as of a revision, or of the present if that is nil, and then all changes. After a
// gap it starts over.
func (f follower) run(ctx context.Context, after *uint64, adopt bool) {
	for hasListed, gap := false, false; ctx.Err() == nil; {
		var err error
		if hasListed {
			err = f.readChanges(ctx, *after, func(c *clientsdk.Change) bool {
				f.send(ctx, update{change: c})
				after = new(c.Revision)
				return true
			})
		} else {
			l := &listing{gap: gap}
			if err = f.list(ctx, l, after); err == nil {
				f.readIncidents(ctx, l, adopt || gap)
				after, hasListed = new(l.revision), true
				f.send(ctx, update{listing: l})
			}
		}
		if errors.Is(err, errGap) {
			after, hasListed, gap = nil, false, true
		} else if err != nil {
			f.send(ctx, update{err: err})
			backoff.Sleep(ctx, probeEvery)
		}
	}
}

// readChanges yields the events and bookmarks after a revision.
func (f follower) readChanges(ctx context.Context, after uint64, yield func(*clientsdk.Change) bool) error {
	for c, err := range f.Watch(ctx, &after) {
		switch {
		case err != nil:
			return err
		case c.Type == wire.EventSnapshot:
			return errGap
		case !yield(&c):
			return nil
		}
	}
	return ctx.Err()
}

// list reads a snapshot. For an earlier revision it then takes back the first event of each id that has
// changed since, because the rules need the counts of that time.
func (f follower) list(ctx context.Context, l *listing, at *uint64) error {
	for try := 1; ; try++ {
		if err := f.readSnapshot(ctx, l); err != nil || at == nil || *at == l.revision {
			return err
		}
		if *at < l.revision {
			break
		}
		if try == lagTries || !backoff.Sleep(ctx, probeEvery/lagTries) {
			return errGap
		}
	}
	present, seen := l.revision, map[string]bool{}
	l.revision = *at
	return f.readChanges(ctx, *at, func(c *clientsdk.Change) bool {
		f.send(ctx, update{})
		if c.Type != wire.EventBookmark && c.Revision <= present {
			if l.backlog = c.Revision; l.backlogAt == 0 {
				l.backlogAt = c.At
			}
			if !seen[c.ID] {
				seen[c.ID], l.leases[c.ID] = true, f.Rules.before(&c.Event)
			}
		}
		return c.Revision < present
	})
}

func (f follower) readSnapshot(ctx context.Context, l *listing) error {
	l.leases = nil
	for c, err := range f.Watch(ctx, nil) {
		if err != nil {
			return err
		}
		if l.leases == nil || c.Restarted {
			l.leases = map[string]listed{}
		}
		for i := range c.Leases {
			l.leases[c.Leases[i].ID] = f.Rules.listed(&c.Leases[i])
		}
		if f.send(ctx, update{}); !c.More {
			l.revision, l.empty = c.Revision, len(l.leases) == 0
			return nil
		}
	}
	return ctx.Err()
}

// readIncidents adds what the cluster itself knows.
func (f follower) readIncidents(ctx context.Context, l *listing, adopt bool) {
	body, err := f.listSilences(ctx)
	if l.silences = body.Silences; err == nil && adopt {
		l.open, err = f.listIncidents(ctx, url.Values{"state": {wire.IncidentsOpen}})
	}
	if err != nil && ctx.Err() == nil {
		f.logf("starts without the cluster's incidents and silences: %v", err)
	}
}

// listSilences includes the planned ones, so that they begin on time.
func (n *Notifier) listSilences(ctx context.Context) (body wire.Silences, err error) {
	err = n.Get(ctx, wire.PathSilences, url.Values{"planned": {"true"}}, &body)
	return body, err
}

func (n *Notifier) listIncidents(ctx context.Context, query url.Values) (list []wire.Incident, err error) {
	query.Set("limit", strconv.Itoa(wire.MaxLimit))
	for len(list) < maxAlerts {
		var page wire.Incidents
		query.Set("offset", strconv.Itoa(len(list)))
		err = n.Get(ctx, wire.PathIncidents, query, &page)
		if list = append(list, page.Incidents...); len(page.Incidents) == 0 || len(list) >= page.Total {
			break
		}
	}
	return list, err
}

// probe is the result of Notifier.Probe, with what people have done in the cluster.
type probe struct {
	err      error
	silences *wire.Silences  // nil if they are not known
	ended    []wire.Incident // since the last probe
	missing  []wire.Incident // the open ones with that cause
}

// probeCluster sends probes. The first has the incidents that have ended since a time.
func (n *Notifier) probeCluster(ctx context.Context, since wire.Time, results chan<- probe) {
	for skip := 0; ; skip-- {
		p := probe{err: n.Probe(ctx)}
		if p.err == nil && skip <= 0 {
			silences, err := n.listSilences(ctx)
			if err == nil {
				p.silences = &silences
				p.ended, err = n.listIncidents(ctx, url.Values{"state": {wire.IncidentsEnded}, "since": {since.Time().Format(time.RFC3339Nano)}})
			}
			if err == nil {
				p.missing, err = n.listIncidents(ctx, url.Values{"state": {wire.IncidentsOpen}, "cause": {wire.IncidentMissing}})
			}
			for i := range p.ended {
				since = max(since, p.ended[i].EndedAt+1)
			}
			if clientsdk.IsDenied(err) {
				skip = refusedRounds
			}
		}
		select {
		case results <- p:
		case <-ctx.Done():
		}
		if !backoff.Sleep(ctx, probeEvery) {
			return
		}
	}
}
