package command

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

func SetUnlessEmpty(q url.Values, key, value string) {
	if value != "" {
		q.Set(key, value)
	}
}

func NewClient(config clientsdk.Config) (*Client, error) {
	client, err := clientsdk.New(config)
	if err != nil {
		return nil, &exit.Error{Code: exit.Usage, Err: err}
	}
	return &Client{client}, nil
}

// Client is the SDK's client with the requests that several commands make.
type Client struct{ *clientsdk.Client }

// Request is one HTTP request to the cluster.
type Request struct {
	Method string // GET unless set
	Path   string
	Query  url.Values
	Body   any // sent as JSON unless nil
}

// Call returns the body and the header of the answer.
func (r *Client) Call(ctx context.Context, q Request) ([]byte, http.Header, error) {
	method := q.Method
	if method == "" {
		method = http.MethodGet
	}
	return r.Do(ctx, method, q.Path, q.Query, q.Body, nil)
}

// warnStaleAfter is the age from which an answer gets a warning. A follower that
// reaches the leader is a fraction of a second behind.
const warnStaleAfter = 2 * time.Second

// WarnOfStaleness prints a warning if the header of an answer says that the
// answer is old. A node that is cut off from the leader still answers, and
// nothing else in its answer shows that.
func WarnOfStaleness(w io.Writer, header http.Header) {
	ms, err := strconv.ParseInt(header.Get(wire.HeaderStaleness), 10, 64)
	if err == nil && ms >= warnStaleAfter.Milliseconds() {
		fmt.Fprintf(w, "rollcall: this may be out of date: %s last heard from the leader %s ago\n",
			render.Printable(header.Get(wire.HeaderNode)), render.Milliseconds(ms))
	}
}

// RequestJSON sends a request and returns the answer decoded into a new T, and
// its body.
func RequestJSON[T any](ctx context.Context, r *Client, q Request) (*T, []byte, error) {
	body, _, err := r.Call(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	v, err := DecodeAnswer[T](body)
	return v, body, err
}

// DecodeAnswer decodes the body of an answer into a new T.
func DecodeAnswer[T any](body []byte) (*T, error) {
	v := new(T)
	if err := json.Unmarshal(body, v); err != nil {
		return nil, fmt.Errorf("decode the answer: %w", err)
	}
	return v, nil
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

func (c *Consistency) AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.level, "consistency", "", "how fresh the answer must be: local (the default), leader or linearizable")
	f.Uint64Var(&c.minRevision, "min-revision", 0, "wait until the answering node has applied this revision")
	f.DurationVar(&c.maxStale, "max-stale", 0, "fail if the answer would be older than this")
}

func (c *Consistency) AddToQuery(q url.Values) {
	SetUnlessEmpty(q, "consistency", c.level)
	if c.minRevision != 0 {
		q.Set("min_revision", strconv.FormatUint(c.minRevision, 10))
	}
	if c.maxStale != 0 {
		q.Set("max_stale_ms", fmt.Sprint(c.maxStale.Milliseconds()))
	}
}

// CeilMilliseconds rounds away from zero. A TTL below a millisecond must not become
// 0, which asks for the default: the node refuses it as too short.
func CeilMilliseconds(d time.Duration) int64 {
	return d.Milliseconds() + int64(cmp.Compare(d%time.Millisecond, 0))
}
