// Package params decodes and validates what clients send: query parameters, cursors,
// entity tags, and the members of bodies and frames. Its errors are problems that name the field.
package params

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// Names of query parameters.
const (
	NS          = "ns"
	Consistency = "consistency"
	MinRevision = "min_revision"
	MaxStale    = "max_stale_ms"
	Epoch       = "epoch"
	Evict       = "evict"
	Force       = "force"
	Service     = "service"
	To          = "to"
	Tag         = "tag"
	Meta        = "meta."
	Prefix      = "prefix"
	State       = "state"
	Fields      = "fields"
	Limit       = "limit"
	Cursor      = "cursor"
	Order       = "order"
	After       = "after"
	ID          = "id"
	Flapping    = "flapping"
	At          = "at"
	AtRevision  = "at_revision"
	Wait        = "wait_ms"
	Restart     = "restart"
	LastEventID = "lastEventId"
)

// Query has the query parameters of a request. ParseQuery has refused unknown ones, and
// repeated ones that may be given only once.
type Query map[string][]string

// isRepeatable tells whether a parameter may be given more than once.
func isRepeatable(name string) bool { return name == Tag || name == State }

// ParseQuery parses a query string that may have only the known parameters.
func ParseQuery(raw string, known []string) (Query, error) {
	if raw == "" {
		return nil, nil
	}
	values, err := url.ParseQuery(raw)
	if err != nil {
		return nil, problem.Invalid(problem.FieldQuery, "the query is malformed: %v", err)
	}
	for name, given := range values {
		if !isKnown(name, known) {
			return nil, problem.Invalid(cmp.Or(name, problem.FieldQuery), "%s is not a query parameter of this request", problem.Quote(name))
		}
		if len(given) > 1 && !isRepeatable(name) {
			return nil, problem.Invalid(name, "%s is given %d times", name, len(given))
		}
	}
	return Query(values), nil
}

// isKnown tells whether a name is among the known ones. A known name that ends in a dot
// is a prefix.
func isKnown(name string, known []string) bool {
	return slices.ContainsFunc(known, func(k string) bool {
		return k == name || strings.HasSuffix(k, ".") && strings.HasPrefix(name, k)
	})
}

// Get returns a parameter that may be given once.
func (q Query) Get(name string) (string, bool) {
	if given := q[name]; len(given) > 0 {
		return given[0], true
	}
	return "", false
}

// Text returns a parameter that must satisfy a rule. An empty value counts as none.
func (q Query) Text(name string, ok Rule) (string, error) {
	text, _ := q.Get(name)
	if text == "" {
		return "", nil
	}
	if complaint := ok(text); complaint != "" {
		return "", problem.Invalid(name, "%s: %s", name, complaint)
	}
	return text, nil
}

// Integer returns a parameter from low to high, or otherwise when it is not given.
func (q Query) Integer(name string, low, high, otherwise uint64) (uint64, error) {
	text, there := q.Get(name)
	if !there {
		return otherwise, nil
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n < low || n > high {
		return 0, problem.Invalid(name, "%s: want an integer from %d to %d", name, low, high)
	}
	return n, nil
}

// Yes tells whether a parameter is given. Its value must be true.
func (q Query) Yes(name string) (bool, error) {
	text, there := q.Get(name)
	if there && text != strconv.FormatBool(true) {
		return false, problem.Invalid(name, "%s %s: want true", name, problem.Quote(text))
	}
	return there, nil
}

// Namespace returns the namespace of the request.
func (q Query) Namespace() (string, error) {
	ns, there := q.Get(NS)
	if !there {
		return wire.DefaultNS, nil
	}
	if complaint := IsName(ns); complaint != "" {
		return "", problem.Invalid(NS, "%s: %s", NS, complaint)
	}
	return ns, nil
}

// Limit returns how many items a page may hold.
func (q Query) Limit() (int, error) {
	if text, _ := q.Get(Limit); text == "" {
		return wire.DefaultLimit, nil
	}
	n, err := q.Integer(Limit, 1, wire.MaxLimit, 0)
	return int(n), err
}

// Tags returns the tags that a lease must have, sorted, each once.
func (q Query) Tags() ([]string, error) {
	tags := slices.DeleteFunc(slices.Clone(q[Tag]), isEmpty)
	if len(tags) > wire.MaxTags {
		return nil, problem.Invalid(Tag, "%d tags: at most %d", len(tags), wire.MaxTags)
	}
	for _, tag := range tags {
		if complaint := isTag(tag); complaint != "" {
			return nil, problem.Invalid(Tag, "tag %s: %s", problem.Quote(tag), complaint)
		}
	}
	slices.Sort(tags)
	return slices.Compact(tags), nil
}

func isEmpty(text string) bool { return text == "" }

// Meta returns the pairs of meta.K=V that a lease must have, sorted by key.
func (q Query) Meta() (pairs []registry.Pair, err error) {
	for name, given := range q {
		key, ok := strings.CutPrefix(name, Meta)
		if !ok {
			continue
		}
		if isMetaKey(key) != "" || isMetaValue(given[0]) != "" {
			return nil, problem.Invalid(name, "%s: want a key of 1 to %d and a value of at most %d bytes of UTF-8", problem.Quote(name), wire.MaxMetaKey, wire.MaxMetaValue)
		}
		pairs = append(pairs, registry.Pair{Key: key, Value: given[0]})
	}
	if len(pairs) > wire.MaxMetaPairs {
		return nil, problem.Invalid(Meta, "%d pairs of meta: at most %d", len(pairs), wire.MaxMetaPairs)
	}
	slices.SortFunc(pairs, func(a, b registry.Pair) int { return strings.Compare(a.Key, b.Key) })
	return pairs, nil
}

// States returns the states to list, sorted, each once. One parameter may name several,
// separated by commas.
func (q Query) States() (states []registry.LeaseState, err error) {
	for _, list := range q[State] {
		for name := range strings.SplitSeq(list, ",") {
			state, ok := registry.ParseLeaseState(name)
			if !ok || state > registry.Held {
				return nil, problem.Invalid(State, "state %s: want alive, draining or held", problem.Quote(name))
			}
			states = append(states, state)
		}
	}
	slices.Sort(states)
	return slices.Compact(states), nil
}

// Fields returns the fields of a lease to return, sorted, each once; nil for all.
func (q Query) Fields() ([]string, error) {
	list, _ := q.Get(Fields)
	if list == "" {
		return nil, nil
	}
	names := strings.Split(list, ",")
	for _, name := range names {
		if !render.IsLeaseField(name) {
			return nil, problem.Invalid(Fields, "%s is not a field of a lease", problem.Quote(name))
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// Flapping returns the flapping parameter, nil when it is not given. Only a query about
// the present may have it.
func (q Query) Flapping(p *Past) (*bool, error) {
	text, there := q.Get(Flapping)
	if !there {
		return nil, nil
	}
	asked := text == "true"
	switch {
	case !asked && text != "false":
		return nil, problem.Invalid(Flapping, "flapping %s: want true or false", problem.Quote(text))
	case p != nil:
		return nil, problem.Invalid(Flapping, "flapping is not known of the past: want it without at and at_revision")
	}
	return &asked, nil
}

// Past is a moment of the past that a query is about: a wall-clock time or a revision.
type Past struct {
	ByTime   bool
	At       wire.Time
	Revision uint64
}

// Past returns the moment that the query is about, nil for now.
func (q Query) Past() (*Past, error) {
	text, byTime := q.Get(At)
	_, byRevision := q.Get(AtRevision)
	switch {
	case byTime && byRevision:
		return nil, problem.Invalid(At, "at and at_revision are both given: want one of them")
	case byTime:
		p := &Past{ByTime: true}
		if err := p.At.UnmarshalText([]byte(text)); err != nil {
			return nil, problem.Invalid(At, "at %s: want an RFC 3339 time", problem.Quote(text))
		}
		return p, nil
	case byRevision:
		revision, err := q.Integer(AtRevision, 0, wire.Unknown, 0)
		return &Past{Revision: revision}, err
	}
	return nil, nil
}

// AddTo adds the moment to a question.
func (p *Past) AddTo(asked ListKey) ListKey {
	if p.ByTime {
		return asked.With("at", fmt.Sprint(int64(p.At)))
	}
	return asked.With("revision", fmt.Sprint(p.Revision))
}
