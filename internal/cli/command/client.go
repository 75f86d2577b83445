package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"

	fastjson "github.com/segmentio/encoding/json"
	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/protocol/apipath"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Client is the SDK's client with the requests that several commands make.
type Client struct{ *clientsdk.Client }

// NewClient returns a client that the caller must close. A wrong configuration is a usage error.
func NewClient(config clientsdk.Config) (*Client, error) {
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler)) // a command reports its errors itself

	client, err := clientsdk.New(config)
	if err != nil {
		return nil, exit.WithCode(exit.Usage, cmp.Or(errors.Unwrap(err), err)) // without the SDK's prefix
	}
	return &Client{client}, nil
}

// Admin returns the calls of an operator.
func (r *Client) Admin() *admin.Client { return admin.New(r.Client) }

// Bulk sends a request whose body or response is too large for Call. See [call.Caller].
func (r *Client) Bulk(ctx context.Context, method, path string, query url.Values, body *call.Body) (io.ReadCloser, http.Header, error) {
	return private.Of(r.Client).Bulk(ctx, method, path, query, body)
}

// Request is one HTTP request to the cluster.
type Request struct {
	Method string // GET unless set
	Path   string
	Query  url.Values
	Body   any // sent as JSON unless nil
}

// Call returns the body and the header of the response. If a proxy refuses a path that has an alias, it tries that.
func (r *Client) Call(ctx context.Context, q Request) ([]byte, http.Header, error) {
	method, alias := cmp.Or(q.Method, http.MethodGet), apipath.Alias(q.Path)
	body, header, err := r.Do(ctx, method, q.Path, q.Query, q.Body, nil)
	if _, fromProxy := errors.AsType[*transport.StatusError](err); !fromProxy || clientsdk.IsRetryable(err) || alias == "" {
		return body, header, err
	}
	return r.Do(ctx, method, alias, q.Query, q.Body, nil)
}

// StaleAfter is the age from which an answer gets a warning. A follower that
// reaches the leader is a fraction of a second behind.
const StaleAfter = 2 * time.Second

// WarnOfStaleness prints a warning if the header of an answer says that the
// answer is old. A node that is cut off from the leader still answers, and
// nothing else in its answer shows that.
func WarnOfStaleness(w io.Writer, header http.Header) {
	ms, err := strconv.ParseInt(header.Get(wire.HeaderStaleness), 10, 64)
	node := render.Printable(header.Get(wire.HeaderNode))
	switch {
	case err != nil:
	case ms >= wire.Unknown:
		fmt.Fprintf(w, "rollcall: this may be out of date: %s has not caught up with a leader since it started\n", node)
	case ms >= StaleAfter.Milliseconds():
		fmt.Fprintf(w, "rollcall: this may be out of date: %s last heard from the leader %s ago\n", node, render.Milliseconds(ms))
	}
}

// RequestJSON sends a request and returns the answer decoded into a new T, and
// its body.
func RequestJSON[T any](ctx context.Context, r *Client, q Request) (*T, []byte, error) {
	body, _, err := r.Call(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	v, err := DecodeResponse[T](body)
	return v, body, err
}

// DecodeResponse decodes the body of an answer into a new T. With encoding/json, that would be most of the
// CPU time of a long list.
func DecodeResponse[T any](body []byte) (*T, error) {
	v := new(T)
	if err := fastjson.Unmarshal(body, v); err != nil {
		return nil, fmt.Errorf("decode the response: %w", err)
	}
	return v, nil
}

// Pages describes the responses to a paginated request.
type Pages struct {
	Only   []byte      // the body of the first page, if no other has followed
	Header http.Header // of the first page; later pages are at least as new
}

// FetchPages requests one page after another, and passes each to add, until add returns no
// cursor. With an error it returns the pages so far.
func FetchPages[T any](ctx context.Context, r *Client, path string, query url.Values, add func(page *T) (nextCursor string)) (pages Pages, err error) {
	query = maps.Clone(query)
	for isFirst := true; ; isFirst = false {
		body, header, err := r.Call(ctx, Request{Path: path, Query: query})
		if err != nil {
			return pages, err
		}
		page, err := DecodeResponse[T](body)
		if err != nil {
			return pages, err
		}

		if isFirst {
			pages = Pages{Only: body, Header: header}
		} else {
			pages.Only = nil
		}

		cursor := add(page)
		if cursor == "" {
			return pages, nil
		}
		query.Set("cursor", cursor)
	}
}

// Result returns what -o json prints: a single page as the node sent it, or else joined.
func (p Pages) Result(joined any) any {
	if p.Only != nil {
		return p.Only
	}
	return joined
}

// SetUnlessEmpty sets a query parameter if it has a value.
func SetUnlessEmpty(q url.Values, key, value string) {
	if value != "" {
		q.Set(key, value)
	}
}

// LeasePath returns the URL path of a lease. It does not check the id: the node
// does, and refuses wrong ones.
func LeasePath(id string, rest string) string {
	return wire.PathLeases + "/" + url.PathEscape(id) + rest
}

// Consistency holds the flags that say how fresh an answer must be.
type Consistency struct {
	level       string
	minRevision uint64
	maxStale    time.Duration
}

// AddFlags adds --consistency, --min-revision and --max-stale.
func (c *Consistency) AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.level, "consistency", "", "how fresh the response must be: local (the default), leader or linearizable")
	f.Uint64Var(&c.minRevision, "min-revision", 0, "wait until the responding node has applied this revision")
	f.DurationVar(&c.maxStale, "max-stale", 0, "fail if the response would be staler than this")
}

// Query returns new query parameters with these flags.
func (c *Consistency) Query() url.Values {
	q := url.Values{}
	SetUnlessEmpty(q, "consistency", c.level)
	if c.minRevision != 0 {
		q.Set("min_revision", strconv.FormatUint(c.minRevision, 10))
	}
	if c.maxStale != 0 {
		q.Set("max_stale_ms", fmt.Sprint(c.maxStale.Milliseconds()))
	}
	return q
}

// CeilMilliseconds rounds away from zero. A TTL below a millisecond must not become
// 0, which asks for the default: the node refuses it as too short.
func CeilMilliseconds(d time.Duration) int64 {
	return d.Milliseconds() + int64(cmp.Compare(d%time.Millisecond, 0))
}
