package admin

import (
	"context"
	"net/url"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/sdk/call"
)

// AvailabilityQuery selects the range and the things of a report. Its zero value selects this month
// in UTC, and all things of the client's namespace.
type AvailabilityQuery struct {
	Month string // such as "2026-12", "this" or "last"; it excludes Since and Until
	TZ    string // the zone in which months begin, such as "Europe/Berlin"

	Since time.Time // by default the start of the month in which the range ends
	Until time.Time // the first moment after the range; by default the present

	Kinds         []string // "service", "machine" or "job"
	Names         []string // at most wire.MaxReportNames
	AllNamespaces bool     // all that the token covers
}

// Availability returns the availability of the services, machines and jobs in a range, the worst first.
// The range must end within the last 90 days.
func (c *Client) Availability(ctx context.Context, q AvailabilityQuery, how ...clientsdk.ReadOption) (*wire.AvailabilityReport, error) {
	return call.Get[wire.AvailabilityReport](ctx, c.caller, wire.PathAvailabilityReport, q.values(), call.Apply(how))
}

func (q *AvailabilityQuery) values() url.Values {
	values := url.Values{"name": q.Names}
	for name, text := range map[string]string{"month": q.Month, "tz": q.TZ, "kind": strings.Join(q.Kinds, ",")} {
		if text != "" {
			values.Set(name, text)
		}
	}
	for name, at := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !at.IsZero() {
			values.Set(name, at.UTC().Format(time.RFC3339Nano))
		}
	}

	if q.AllNamespaces {
		values.Set("everywhere", "true")
	}
	return values
}
