package rest

import (
	"context"
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
)

// GetSilences lists the silences that are in force.
func (s *Incidents) GetSilences(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	return exchange.OK(wire.Silences{Silences: s.silencesOf(s.Incidents.Stored(), r.NS)}), nil
}

// PostSilence sets a silence, or replaces the one with the same match and name.
func (s *Incidents) PostSilence(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	f := r.Members()
	silence, length := f.NewSilence()
	if _, err := s.beginWrite(ctx, r, f.Done(), "silence"); err != nil {
		return exchange.Response{}, err
	}
	silence.NS, silence.Author, silence.CreatedAt = r.NS, authorOf(r, silence.Author), s.now()
	silence.Until = silence.CreatedAt + wire.Time(length.Milliseconds())
	err := s.commit(ctx, ledger.Silence(silence), "silences")
	r.Audit("silence", err, "ns", r.NS, "subject", silence.Match+" "+silence.Name, "for_ms", length.Milliseconds())
	return exchange.OK(silence), err
}

// DeleteSilence ends a silence early, and returns it as it was.
func (s *Incidents) DeleteSilence(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	match, name := r.Query.Silence()
	stored, err := s.beginWrite(ctx, r, r.Query.Err(), "silence")
	if err != nil {
		return exchange.Response{}, err
	}
	list := s.silencesOf(stored, r.NS)
	i := slices.IndexFunc(list, func(s wire.Silence) bool { return s.Match == match && s.Name == name })
	if i < 0 {
		return exchange.Response{}, wire.NewProblem(wire.CodeNotFound,
			fmt.Sprintf("namespace %s has no silence with the match %s and the name %s: rollcall silence lists them", r.NS, match, problem.Quote(name)))
	}
	err = s.commit(ctx, ledger.Unsilence(r.NS, match, name), "silences")
	r.Audit("silence_end", err, "ns", r.NS, "subject", match+" "+name)
	return exchange.OK(list[i]), err
}

func (s *Incidents) silencesOf(stored *ledger.Snapshot, ns string) []wire.Silence {
	list, now := []wire.Silence{}, s.now()
	for _, silence := range stored.Silences {
		if silence.NS == ns && silence.Until > now {
			list = append(list, silence)
		}
	}
	return list
}
