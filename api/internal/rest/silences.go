package rest

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/calendar"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/registry/core"
)

// GetSilences lists the silences that are in force, one for each match and name, or all with the planned ones.
func (s *Incidents) GetSilences(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	planned, now := r.Query.Yes(params.Planned), s.now()
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	list := windowsOf(s.Incidents.Stored(), now, func(s wire.Silence) bool { return s.NS == r.NS })
	if !planned {
		list = calendar.Begun(list, now)
	}
	return exchange.OK(wire.Silences{Silences: list}), nil
}

// PostSilence sets a silence, or replaces the one with the same match, name, and start or schedule.
func (s *Incidents) PostSilence(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	f := r.Members()
	silence, length := f.NewSilence(s.now())
	if err := prepareWrite(ctx, s.Service, r, access.PermissionManageIncidents, f.Done()); err != nil {
		return exchange.Response{}, err
	}
	silence.NS, silence.Author, silence.CreatedAt = r.NS, authorOf(r, silence.Author), s.now()
	silence.Until = cmp.Or(silence.From, silence.CreatedAt) + wire.Time(length.Milliseconds())
	silence = job.Window(silence, silence.CreatedAt)

	// A bound token's silence spares the cluster's nodes and receivers, future ones included.
	silence.SparesCluster = !r.Caller.OwnsCluster() && incident.ReachesCluster(silence)
	replaced, err := s.replacedBy(ctx, r, silence)
	if err != nil {
		return exchange.Response{}, err
	}

	err = s.commit(ctx, ledger.Silence(silence, replaced...), "silences")
	r.Audit("silence", err, append(auditSilence(silence), "for_ms", length.Milliseconds())...)
	return exchange.OK(silence), err
}

// DeleteSilence deletes the plan that the query names. Without one, it ends all that is in force for a match
// and a name; a recurring silence then resumes with its next window. It returns the silence as it was.
func (s *Incidents) DeleteSilence(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	named := r.Query.Silence(r.NS)
	if _, err := s.beginWrite(ctx, r, r.Query.Err()); err != nil {
		return exchange.Response{}, err
	}
	for { // again if another change was committed first; ctx has a deadline
		stored, now := s.Incidents.Stored(), s.now()
		list := silencesToEnd(stored, now, named)
		if len(list) == 0 {
			return exchange.Response{}, wire.NewProblem(wire.CodeNotFound, fmt.Sprintf(
				"namespace %s has no such silence with the match %s and the name %s: rollcall silence lists them", r.NS, named.Match, problem.Quote(named.Name)))
		}

		list, err := s.endable(ctx, r, list)
		if err != nil {
			return exchange.Response{}, err
		}
		if len(list) == 0 {
			return exchange.Response{}, s.Access.ForbidCluster(r.Caller, named.Name, "this silence covers the node or receiver "+named.Name+": use a token without bindings")
		}

		resumeAt := now + 1
		if isPlan(named) {
			resumeAt = 0
		}
		result, err := s.Commit(ctx, stored.Unsilence(list, resumeAt))
		if err != nil || result.Code != core.Superseded {
			r.Audit("silence_end", err, auditSilence(named)...)
			return exchange.OK(slices.MaxFunc(list, func(a, b wire.Silence) int { return cmp.Compare(a.Until, b.Until) })), err
		}
	}
}

func isPlan(s wire.Silence) bool { return s.From != 0 || s.Schedule != "" }

// silencesToEnd returns the plan that a request names, or else the silences of its match and name that are in force.
func silencesToEnd(stored *ledger.Snapshot, now wire.Time, named wire.Silence) (list []wire.Silence) {
	names := []string{named.Name}
	if named.Match == wire.MatchAny {
		names = params.Readings(named.Name)
	}

	for i := 0; i < len(names) && len(list) == 0; i++ {
		named.Name = names[i]
		want := ledger.SilenceKey(named)
		list = windowsOf(stored, now, func(s wire.Silence) bool { return s.NS == named.NS && s.Match == named.Match })
		list = slices.DeleteFunc(list, func(w wire.Silence) bool {
			if w.SparesCluster = false; isPlan(named) { // a request names both kinds
				return ledger.SilenceKey(w) != want
			}
			return w.From > now || ledger.SilenceKey(wire.Silence{NS: w.NS, Match: w.Match, Name: w.Name}) != want
		})
	}
	return list
}

func auditSilence(s wire.Silence) []any {
	attrs := []any{"ns", s.NS, "subject", s.Match + " " + s.Name}
	if s.Schedule != "" {
		return append(attrs, "schedule", s.Schedule)
	} else if s.From != 0 {
		return append(attrs, "from", s.From.Time())
	}
	return attrs
}

// windowsOf returns some of the silences that are not over, each with its current or next window.
func windowsOf(stored *ledger.Snapshot, now wire.Time, keep func(wire.Silence) bool) []wire.Silence {
	list := []wire.Silence{}
	for _, s := range stored.Silences {
		if keep(s) && (s.Until > now || s.Schedule != "") {
			list = append(list, job.Window(s, now))
		}
	}
	return list
}
