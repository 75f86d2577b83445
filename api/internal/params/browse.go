package params

import (
	"strings"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

// Names of the query parameters of lists for people.
const (
	Since      = "since"
	Until      = "until"
	Offset     = "offset"
	Status     = "status"
	Type       = "type"
	Search     = "q"
	Everywhere = "everywhere"
	Trouble    = "trouble"
	Things     = "things"
	Waiting    = "waiting"
	Peek       = "peek"
)

// maxOffset is more than a node has leases and end records.
const maxOffset = 100_000_000

// Offset returns how many items of a list precede the page.
func (q *Query) Offset() int { return int(q.Integer(Offset, 0, maxOffset, 0)) }

// Time returns a parameter in Unix milliseconds, or otherwise when it is not given or empty. The
// plus of a zone that the client did not escape arrives as a space.
func (q *Query) Time(name string, otherwise int64) int64 {
	text := q.Values.Get(name)
	if text == "" {
		return otherwise
	}
	var at wire.Time
	if at.UnmarshalText([]byte(strings.ReplaceAll(text, " ", "+"))) != nil || at.Time().Year() < 0 || at.Time().Year() > 9999 {
		q.Fail(name, "%s %s: want an RFC 3339 time such as 2026-01-31T03:10:00Z", name, problem.Quote(text))
	}
	return int64(at)
}

// OneService returns the service, nil if none is given. An empty one stands for the leases
// without a service.
func (q *Query) OneService() *string {
	if !q.Values.Has(Service) {
		return nil
	}
	return new(q.Text(Service, IsService))
}

// Words returns the values of a parameter that are separated by commas, without empty ones.
func (q *Query) Words(name string) []string {
	return strings.FieldsFunc(strings.Join(q.Values[name], ","), func(r rune) bool { return r == ',' })
}

// IsSearch is the rule of the text of a search.
func IsSearch(text string) string { return isWords(text, 1, wire.MaxSearch) }
