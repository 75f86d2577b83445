// Package call has what clientsdk, clientsdk/admin and the commands share to make single calls over
// one clientsdk.Client. private.Of(client) returns the client's [Caller].
package call

import (
	"context"
	"io"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Caller has the calls that a clientsdk.Client does not export. They fail once the client is closed.
type Caller interface {
	// Send encodes body as JSON, sends the call, and decodes the response into out unless that is nil.
	Send(ctx context.Context, k transport.Call, body, out any) ([]byte, http.Header, error)

	// Bulk sends one request whose body or response is too large for Send, such as a backup. It
	// may take as long as ctx allows.
	//
	// The caller reads the body of the response and closes it. Reading fails with
	// io.ErrUnexpectedEOF if the body was cut off, and with a *transport.NoAnswerError if nothing
	// arrives for 45 s.
	//
	// Bulk tries each endpoint at most once. It continues with the next one after a GET without a
	// response, or if the request certainly had no effect.
	Bulk(ctx context.Context, method, path string, query url.Values, body *Body) (io.ReadCloser, http.Header, error)

	// Heartbeat renews a lease once. The same seq again does no harm and does not extend the lease.
	Heartbeat(ctx context.Context, id string, beat wire.Heartbeat) (*wire.Renewed, error)

	// Package admin exports and documents these calls.
	Patch(ctx context.Context, id string, patch wire.Patch) (*wire.Lease, error)
	Messages(ctx context.Context, id string, q MessagesQuery, options Options) (*wire.MessagesPage, error)
	Ack(ctx context.Context, id string, ack wire.Ack) (*wire.Acked, error)
	Nack(ctx context.Context, id string, nack wire.Nack) (*wire.Nacked, error)
}

// Options are the result of a list of clientsdk.ReadOption.
type Options struct {
	Query    url.Values        // is added to that of the call
	OnHeader func(http.Header) // gets the header of a successful response; may be nil
}

// Apply returns the result of a list of clientsdk.ReadOption.
func Apply[Option ~func(*Options)](list []Option) Options {
	options := Options{Query: url.Values{}}
	for _, option := range list {
		option(&options)
	}
	return options
}

// Leader is a clientsdk.ReadOption that asks for the data of the leader.
func Leader(o *Options) { o.Query.Set(transport.ParamConsistency, "leader") }

// JSON sends a call and decodes the response as a T.
func JSON[T any](ctx context.Context, c Caller, k transport.Call, body any, options Options) (*T, error) {
	// Names are escaped, so an empty part of the path is a missing id.
	if strings.HasSuffix(k.Path, "/") || strings.Contains(k.Path, "//") {
		return nil, ErrNoID
	}

	if len(options.Query) > 0 {
		query := url.Values{}
		maps.Copy(query, k.Query)
		maps.Copy(query, options.Query)
		k.Query = query
	}

	out := new(T)
	_, header, err := c.Send(ctx, k, body, out)
	if err != nil {
		return nil, err
	}
	if options.OnHeader != nil {
		options.OnHeader(header)
	}
	return out, nil
}

// Get is JSON for a GET request.
func Get[T any](ctx context.Context, c Caller, path string, query url.Values, options Options) (*T, error) {
	k := transport.Call{Method: http.MethodGet, Path: path, Query: query, Repeat: true}
	return JSON[T](ctx, c, k, nil, options)
}

// Pages iterates over the items of a list. items returns those of a page, and the next cursor.
func Pages[P, T any](ctx context.Context, c Caller, path string, first url.Values, options Options, items func(*P) ([]T, string)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		query := first
		for {
			page, err := Get[P](ctx, c, path, query, options)
			if err != nil {
				yield(*new(T), err)
				return
			}

			some, next := items(page)
			for _, item := range some {
				if !yield(item, nil) {
					return
				}
			}
			if next == "" {
				return
			}

			query = maps.Clone(query)
			query.Set("cursor", next)
		}
	}
}

// Collect returns all items, or the first error.
func Collect[T any](items iter.Seq2[T, error]) ([]T, error) {
	var all []T
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		all = append(all, item)
	}
	return all, nil
}

// LeasePath returns the URL path of a lease.
func LeasePath(id string) string { return wire.PathLeases + "/" + url.PathEscape(id) }

// ErrNoID refuses a call for the empty id.
var ErrNoID = InvalidField("id", "the id is empty")

// InvalidField returns the problem of a request that the client refuses to send, because a
// field is wrong.
func InvalidField(field, detail string) error {
	return &wire.Problem{
		Type:   wire.ProblemTypes + string(wire.CodeInvalidRequest),
		Title:  "Invalid request",
		Status: http.StatusBadRequest,
		Code:   wire.CodeInvalidRequest,
		Detail: detail,
		Field:  field,
	}
}

// WholeMS converts a TTL to milliseconds and rounds it away from 0. So a TTL that is too
// short is refused by the cluster; rounded to 0, it would mean the default.
func WholeMS(d time.Duration) int64 {
	ms := d.Milliseconds()
	switch rest := d % time.Millisecond; {
	case rest > 0:
		return ms + 1
	case rest < 0:
		return ms - 1
	}
	return ms
}
