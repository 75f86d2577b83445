package rest

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/availability"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/internal/status"
)

// GetAvailabilityReport returns the availability of all services, machines and jobs in a range.
func (h *Health) GetAvailabilityReport(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	res, err := h.things.resultFor(ctx, h.Service, r, 0)
	if err != nil {
		return exchange.Response{}, err
	}

	in := &r.Query
	q := status.ReportQuery{
		NS:     r.NS,
		Caller: r.Caller,
		Kinds:  wordsAmong(in, params.Kind, thing.Reported),
		Names:  in.ReportNames(),
	}
	if in.Yes(params.Everywhere) {
		q.NS = ""
	}

	q.Since, q.Until = in.ReportRange(res.value.Now(), incident.HistoryMS*time.Millisecond)
	asCSV := in.WantsCSV()
	if err := in.Err(); err != nil {
		return exchange.Response{}, err
	}

	report, err := res.value.Report(&q)
	switch {
	case errors.Is(err, status.ErrTooManyThings):
		return exchange.Response{}, problem.Invalid(params.Kind, "the report has more than %d things: select one namespace, one kind, or some names", wire.MaxReportThings)
	case err != nil:
		return exchange.Response{}, err
	case asCSV:
		return respondWithCSV(r, report)
	}
	return exchange.OK(report), nil
}

func respondWithCSV(r *exchange.Request, report *wire.AvailabilityReport) (exchange.Response, error) {
	var body bytes.Buffer
	if err := availability.WriteCSV(&body, report); err != nil {
		return exchange.Response{}, err
	}

	r.Header.Set("Content-Disposition", `attachment; filename="availability.csv"`)
	r.Header.Set("X-Content-Type-Options", "nosniff")
	return exchange.Response{Status: http.StatusOK, Raw: body.Bytes(), Media: availability.TypeCSV}, nil
}
