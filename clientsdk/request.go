package clientsdk

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/transport"
)

// Do sends one request and returns the body and the headers of the answer, even if there is
// an error. body is encoded as JSON, unless it is nil or a []byte with JSON. If out is not
// nil, the answer is decoded into it. If the path belongs to a namespace and query names
// none, the client adds its own.
//
// If there is no definite answer, Do tries again at another endpoint, as Config.Retry says.
// It repeats every GET, PUT and DELETE, except an eviction, which could end a newer epoch.
// It repeats a POST or PATCH only if the request certainly had no effect.
//
// A GET that sets no limit for staleness or consistency also goes to another node if the
// first one has not heard of a leader for 10 s. If no node has newer data, the newest of
// these answers is returned. A node that has never heard of a leader and has no data does
// not count as an answer; if there is no other, the error is one for which IsTooStale is
// true.
//
// The error is or wraps a *wire.Problem, a *StatusError, a *NoAnswerError or the cause of
// ctx's end. The functions whose names begin with Is tell them apart.
func (c *Client) Do(ctx context.Context, method, path string, query url.Values, body, out any) ([]byte, http.Header, error) {
	k := transport.Call{Method: method, Path: path, Query: query, Repeat: isRepeatable(method, query)}
	k.Priority = map[string]transport.Priority{wire.PathHeartbeats: transport.ForRenewal, wire.PathLookup: transport.ForRead}[path]
	k.QuotaIsFinal = strings.HasPrefix(path, wire.PathCatalogNodes) // an agent has other records to send
	managesJob := strings.HasPrefix(path, wire.PathJobs+"/") && !strings.HasSuffix(path, "/runs")
	if managesJob || path == wire.PathSilences || path == wire.PathExpectations || strings.HasPrefix(path, wire.PathIncidents+"/") {
		k.Repeat, k.QuotaIsFinal = true, true // these writes are idempotent, and only people free their quotas
	}
	return c.sendCall(ctx, k, body, out)
}

// isRepeatable reports whether repeating a request has the same effect as sending it once.
func isRepeatable(method string, query url.Values) bool {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPut:
		return true
	case http.MethodDelete:
		return !query.Has("evict")
	}
	return false
}

// sendCall encodes the body of a call, sends the call, and decodes the answer.
func (c *Client) sendCall(ctx context.Context, k transport.Call, body, out any) ([]byte, http.Header, error) {
	if err := k.SetBody(body); err != nil {
		return nil, nil, err
	}
	if err := c.checkUsable(); err == errNotMade || err != nil && !k.AfterClose {
		return nil, nil, err
	}
	if c.session != nil && (k.Op == wire.OpAck || k.Op == wire.OpNack) {
		defer c.session.dropEarlyPushes(k.About)
	}

	r, err := c.transport.Send(ctx, k, out)
	return r.Body, r.Header, err
}

// Body is the body of a [Client.Bulk] request. It may be larger than the memory.
type Body struct {
	Media string // media type
	Size  int64  // in bytes
	// Open returns a reader at the beginning of the body. It is called once for each try.
	Open func() (io.Reader, error)
}

// Bulk sends one request whose body or answer is too large for Do, such as a backup.
// Config.RequestTimeout does not apply: Bulk may take as long as ctx allows.
//
// The caller reads the body of the answer and closes it. Reading fails with
// io.ErrUnexpectedEOF if the body was cut off, and with a *NoAnswerError if nothing arrives
// for 45 s.
//
// Bulk tries each endpoint at most once. It goes on to the next one after a GET without an
// answer, or if the request certainly had no effect. It returns the same errors as Do.
func (c *Client) Bulk(ctx context.Context, method, path string, query url.Values, body *Body) (io.ReadCloser, http.Header, error) {
	if err := c.checkUsable(); err != nil {
		return nil, nil, err
	}
	return c.transport.Bulk(ctx, transport.Call{Method: method, Path: path, Query: query}, (*transport.Body)(body))
}
