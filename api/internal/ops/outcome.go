package ops

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/trace"
	"github.com/rollcall/rollcall/api/wire"
)

// Refuse returns the problem that tells the client of an error, and counts the refusal. Every
// transport calls it once for each request that fails.
func (s *Service) Refuse(err error, by problem.Request) *wire.Problem {
	p := problem.Of(s.Log, err, by)
	s.Metrics.CountRefusal(problem.CauseOf(err, p.Code, by))
	return p
}

// ClosesConnection reports whether the HTTP response with this problem is the last of its
// connection. host is the request's Host. Call it once for each response.
func (s *Service) ClosesConnection(p *wire.Problem, host string) bool {
	unreadBody := p.Code == wire.CodeTooLarge
	return unreadBody || s.shedder.Sheds(p.Code, host)
}

// EncodeBody encodes the body of a response, and counts it in hold. While it waits for the budget
// it keeps only the body, whose texts are those of the replica.
func EncodeBody(ctx context.Context, hold *budget.Hold, body any, media codec.Media) (codec.Encoded, error) {
	e, err := codec.Encode(body, media, budget.Page)
	if err == nil && !hold.TrySettle(e.Memory()) {
		if err := hold.Settle(ctx, e.Memory(), nil); err != nil {
			return codec.Encoded{}, err
		}
		e, err = codec.Encode(body, media, budget.Page)
	}
	if err != nil {
		return codec.Encoded{}, fmt.Errorf("encode response: %w", err)
	}
	return e, nil
}

// EncodeProblem encodes a problem, and counts it in hold. It does not wait: if the budget is used
// up, it leaves out the tags and meta of an end record, without which a problem is small.
func EncodeProblem(hold *budget.Hold, p *wire.Problem, encode func(*wire.Problem) []byte) []byte {
	body := encode(p)
	if hold.TrySettle(len(body)) || p.Certificate == nil {
		return body
	}
	short, ended := *p, *p.Certificate
	short.Certificate, ended.Tags, ended.Meta = &ended, nil, nil
	return encode(&short)
}

// Outcome describes a finished request for the log. The line leaves out empty fields.
type Outcome struct {
	RequestID string
	Route     string // method and pattern; the path is left out, because it may hold a token
	NS, ID    string
	Status    int
	Code      wire.Code // of a refusal
	Took      time.Duration
}

// LogsRequest reports whether a request gets a line of its own: it is traced, and the level is debug.
func (s *Service) LogsRequest(parent trace.Parent) bool {
	return parent.IsValid() && s.Log.Enabled(context.Background(), slog.LevelDebug)
}

// LogRequest writes the line of a request for which LogsRequest is true.
func (s *Service) LogRequest(parent trace.Parent, o Outcome) {
	attrs := []any{"route", o.Route, "status", o.Status}
	for _, a := range [][2]string{{"code", string(o.Code)}, {"ns", o.NS}, {"id", o.ID}, {"request_id", o.RequestID}} {
		if a[1] != "" {
			attrs = append(attrs, a[0], problem.RedactTokens(a[1]))
		}
	}
	if o.Took > 0 {
		attrs = append(attrs, "took", o.Took)
	}
	parent.Logger(s.Log).Debug("request", attrs...)
}
