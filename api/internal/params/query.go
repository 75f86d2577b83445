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
	"time"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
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
	Owner       = "owner"
	Parent      = "parent"
	Mailbox     = "mailbox"
	Sender      = "sender"
	Flapping    = "flapping"
	At          = "at"
	AtRevision  = "at_revision"
	Wait        = "wait_ms"
	Restart     = "restart"
	Version     = "version"
	LastEventID = "lastEventId"
)

// Query reads the query parameters of a request one by one. Like Members, it remembers the first
// problem: check Err before using the values. ParseQuery has refused unknown parameters, and
// repeated ones that may be given only once.
type Query struct {
	Values url.Values
	err    error
}

// isRepeatable tells whether a parameter may be given more than once. Only a watch takes lists of
// ids and owners, and only a report takes a list of names.
func isRepeatable(name string, known []string) bool {
	switch name {
	case Tag, State, jobZone:
		return true
	case ID, Owner:
		return slices.Contains(known, LastEventID)
	case Name:
		return slices.Contains(known, reportMonth)
	}
	return false
}

// holdsIDs tells whether a parameter's values are ids. A plus that the client did not
// escape is decoded as a space, which no id contains, so ParseQuery restores it.
func holdsIDs(name string) bool {
	return name == ID || name == Prefix || name == Parent || name == Mailbox
}

// keepOwnersPlus escapes each plus in the parameter owner, whose values may also contain spaces.
func keepOwnersPlus(raw string) string {
	if !strings.Contains(raw, "+") {
		return raw
	}
	pairs := strings.Split(raw, "&")
	for i, pair := range pairs {
		if strings.HasPrefix(pair, Owner+"=") {
			pairs[i] = strings.ReplaceAll(pair, "+", "%2B")
		}
	}
	return strings.Join(pairs, "&")
}

// ParseQuery parses a query string that may have only the known parameters. hint continues the
// refusal of any other, unless that resembles a known one.
func ParseQuery(raw string, known []string, hint string) (Query, error) {
	if raw == "" {
		return Query{}, nil
	}
	values, err := url.ParseQuery(keepOwnersPlus(raw))
	if err != nil {
		return Query{}, problem.Invalid(problem.FieldQuery, "the query is malformed: %v", err)
	}
	for name, given := range values {
		if !isKnown(name, known) {
			hint = cmp.Or(didYouMean(name, known), hint)
			return Query{}, problem.Invalid(cmp.Or(name, problem.FieldQuery), "%s is not a query parameter of this request%s", problem.Quote(name), hint)
		}
		if len(given) > 1 && !isRepeatable(name, known) {
			return Query{}, problem.Invalid(name, "%s is given %d times", name, len(given))
		}
		if holdsIDs(name) || name == jobTZ { // as in Etc/GMT+5
			for i, text := range given {
				given[i] = strings.ReplaceAll(text, " ", "+")
			}
		}
	}
	return Query{Values: values}, nil
}

// isKnown tells whether a name is among the known ones. A known name that ends in a dot
// is a prefix.
func isKnown(name string, known []string) bool {
	return slices.ContainsFunc(known, func(k string) bool {
		return k == name || strings.HasSuffix(k, ".") && strings.HasPrefix(name, k)
	})
}

// Err returns the first problem with a parameter that was read.
func (q *Query) Err() error { return q.err }

// Fail records a problem with a parameter, unless there is one already.
func (q *Query) Fail(name, format string, args ...any) {
	if q.err == nil {
		q.err = problem.Invalid(name, format, args...)
	}
}

// Get returns a parameter that may be given once.
func (q *Query) Get(name string) (string, bool) {
	if given := q.Values[name]; len(given) > 0 {
		return given[0], true
	}
	return "", false
}

// Text returns a parameter that must satisfy a rule. An empty value counts as none.
func (q *Query) Text(name string, ok Rule) string {
	text := q.Values.Get(name)
	if complaint := ok(text); text != "" && complaint != "" {
		q.Fail(name, "%s: %s", name, complaint)
	}
	return text
}

// Integer returns a parameter from low to high, or otherwise when it is not given.
func (q *Query) Integer(name string, low, high, otherwise uint64) uint64 {
	text, there := q.Get(name)
	if !there {
		return otherwise
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n < low || n > high {
		q.Fail(name, "%s: want an integer from %d to %d", name, low, high)
	}
	return n
}

// Wait returns how long a long poll may wait, or otherwise when that is not given.
func (q *Query) Wait(otherwise time.Duration) time.Duration {
	return time.Duration(q.Integer(Wait, 0, uint64(wire.MaxWait.Milliseconds()), uint64(otherwise.Milliseconds()))) * time.Millisecond
}

// Yes tells whether a parameter is given. Its value must be true.
func (q *Query) Yes(name string) bool {
	text, there := q.Get(name)
	if there && text != strconv.FormatBool(true) {
		q.Fail(name, "%s %s: want true", name, problem.Quote(text))
	}
	return there
}

// Namespace returns the namespace of the request.
func (q *Query) Namespace() string {
	ns, there := q.Get(NS)
	if !there {
		return wire.DefaultNS
	}
	if complaint := IsName(ns); complaint != "" {
		q.Fail(NS, "%s: %s", NS, complaint)
	}
	return ns
}

// Limit returns how many items a page may hold.
func (q *Query) Limit() int {
	if q.Values.Get(Limit) == "" {
		return wire.DefaultLimit
	}
	return int(q.Integer(Limit, 1, wire.MaxLimit, 0))
}

// repeated returns the values of a parameter that may be given up to limit times. It leaves out empty ones.
func (q *Query) repeated(name string, limit int, rule func(string) string) []string {
	values := slices.DeleteFunc(slices.Clone(q.Values[name]), func(value string) bool { return value == "" })
	if len(values) > limit {
		q.Fail(name, "%d %ss: at most %d", len(values), name, limit)
	}

	for _, value := range values {
		if complaint := rule(value); complaint != "" {
			q.Fail(name, "%s %s: %s", name, problem.Quote(value), complaint)
		}
	}
	return values
}

// Tags returns the tags that a lease must have, sorted, each once.
func (q *Query) Tags() []string {
	tags := q.repeated(Tag, wire.MaxTags, isTag)
	slices.Sort(tags)
	return slices.Compact(tags)
}

// Meta returns the pairs of meta.K=V that a lease must have, sorted by key.
func (q *Query) Meta() (pairs []lease.Pair) {
	for name, given := range q.Values {
		key, ok := strings.CutPrefix(name, Meta)
		if !ok {
			continue
		}
		if isMetaKey(key) != "" || isMetaValue(given[0]) != "" {
			q.Fail(name, "%s: want a key of 1 to %d and a value of at most %d bytes of UTF-8", problem.Quote(name), wire.MaxMetaKey, wire.MaxMetaValue)
		}
		pairs = append(pairs, lease.Pair{Key: key, Value: given[0]})
	}
	if len(pairs) > wire.MaxMetaPairs {
		q.Fail(Meta, "%d pairs of meta: at most %d", len(pairs), wire.MaxMetaPairs)
	}
	slices.SortFunc(pairs, func(a, b lease.Pair) int { return strings.Compare(a.Key, b.Key) })
	return pairs
}

// States returns the states to list, sorted, each once. One parameter may name several,
// separated by commas.
func (q *Query) States() (states []lease.State) {
	for _, list := range q.Values[State] {
		for name := range strings.SplitSeq(list, ",") {
			state, ok := lease.ParseState(name)
			if !ok || state > lease.Held {
				q.Fail(State, "state %s: want alive, draining or held", problem.Quote(name))
			}
			states = append(states, state)
		}
	}
	slices.Sort(states)
	return slices.Compact(states)
}

// Fields returns the fields of a lease to return, sorted, each once; nil for all.
func (q *Query) Fields() []string {
	list := q.Values.Get(Fields)
	if list == "" {
		return nil
	}
	names := strings.Split(list, ",")
	for _, name := range names {
		if !render.IsLeaseField(name) {
			q.Fail(Fields, "%s is not a field of a lease", problem.Quote(name))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Flapping returns the flapping parameter, nil when it is not given. Only a query about
// the present may have it.
func (q *Query) Flapping(p *Past) *bool {
	text, there := q.Get(Flapping)
	if !there {
		return nil
	}
	asked := text == "true"
	switch {
	case !asked && text != "false":
		q.Fail(Flapping, "flapping %s: want true or false", problem.Quote(text))
	case p != nil:
		q.Fail(Flapping, "flapping is not recorded for the past: use it without at and at_revision")
	}
	return &asked
}

// Past is a moment of the past that a query is about: a wall-clock time or a revision.
type Past struct {
	ByTime   bool
	At       wire.Time
	Revision uint64
}

// Past returns the moment that the query is about, nil for now.
func (q *Query) Past() *Past {
	text, byTime := q.Get(At)
	_, byRevision := q.Get(AtRevision)
	switch {
	case byTime && byRevision:
		q.Fail(At, "at and at_revision are both given: want one of them")
	case byTime:
		p := &Past{ByTime: true}
		if err := p.At.UnmarshalText([]byte(text)); err != nil {
			q.Fail(At, "at %s: want an RFC 3339 time", problem.Quote(text))
		}
		return p
	case byRevision:
		return &Past{Revision: q.Integer(AtRevision, 0, wire.Unknown, 0)}
	}
	return nil
}

// AddTo adds the moment to a question.
func (p *Past) AddTo(asked ListKey) ListKey {
	if p.ByTime {
		return asked.With("at", fmt.Sprint(int64(p.At)))
	}
	return asked.With("revision", fmt.Sprint(p.Revision))
}
