package rest

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/internal/status"
)

// GetThings lists things by kind and state, those in trouble first.
func (h *Health) GetThings(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	in, everywhere := &r.Query, r.Query.Yes(params.Everywhere)
	q := status.Query{
		Namespaces: []string{r.NS}, Kinds: wordsAmong(in, params.Kind, thing.Kinds), States: wordsAmong(in, params.State, thing.States),
		Trouble: in.Yes(params.Trouble), Name: in.Text(params.Name, params.IsSearch), Text: strings.ToLower(in.Text(params.Search, params.IsSearch)),
		Service: in.Text(params.Service, params.IsService), Waiting: in.Yes(params.Waiting), Caller: r.Caller,
	}
	asked := params.ListKey("things").With(r.NS, q.Name, q.Text, q.Service, fmt.Sprint(everywhere, q.Trouble, q.Waiting)).With(q.Kinds...).With(q.States...)
	p, err := beginPage(h.Service, r, asked)
	if err != nil {
		return exchange.Response{}, err
	}

	res, err := h.things.resultFor(ctx, h.Service, r, 0)
	if err != nil {
		return exchange.Response{}, err
	}
	if q.After, q.Limit = p.from.After, p.limit; everywhere {
		q.Namespaces = res.value.Covered(r.Caller)
	}

	things, next := res.value.List(&q)
	body := wire.Things{Things: things, Kinds: res.value.Kinds(q.Namespaces...)}
	if next != "" {
		body.NextCursor = p.nextCursor(r, next)
	}
	if h.voters != nil {
		body.Voters = h.voters()
	}
	body.Verdict = h.verdict(r, res.value, q.Namespaces, body.Voters)
	return exchange.OK(body), nil
}

// GetDescription describes one thing.
func (h *Health) GetDescription(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	kinds, name := wordsAmong(&r.Query, params.Kind, thing.Kinds), r.Query.Text(params.Name, params.IsSearch)
	if len(kinds) != 1 {
		r.Query.Fail(params.Kind, "want one kind, such as kind=service; %s?name=NAME lists the kinds that have a name", wire.PathThings)
	}
	if name == "" {
		r.Query.Fail(params.Name, "name is missing: %s lists the things", wire.PathThings)
	}
	p, err := beginPage(h.Service, r, params.ListKey("describe").With(r.NS, name).With(kinds...))
	if err != nil {
		return exchange.Response{}, err
	}

	res, err := h.things.resultFor(ctx, h.Service, r, 0)
	if err != nil {
		return exchange.Response{}, err
	}

	body, next, found := res.value.Describe(r.NS, kinds[0], name, &status.Query{Caller: r.Caller, After: p.from.After, Limit: p.limit})
	if !found {
		return exchange.Response{}, wire.NewProblem(wire.CodeNotFound,
			fmt.Sprintf("namespace %s has no %s %s: rollcall status %s lists them", r.NS, kinds[0], problem.Quote(name), thing.Plural(kinds[0])))
	}
	if next != "" {
		body.NextCursor = p.nextCursor(r, next)
	}
	return exchange.OK(body), nil
}

// wordsAmong returns the words of a parameter in order, each once. All must be known.
func wordsAmong(in *params.Query, name string, known []string) []string {
	given := slices.Compact(slices.Sorted(slices.Values(in.Words(name))))
	for _, word := range given {
		if !slices.Contains(known, word) {
			in.Fail(name, "%s %s: want some of %s", name, problem.Quote(word), strings.Join(known, ", "))
		}
	}
	return given
}
