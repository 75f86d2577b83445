package clientsdk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/sse"
	"github.com/rollcall/rollcall/internal/sdk/bootclock"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// WatchQuery selects the leases to watch. The zero value selects all.
type WatchQuery struct {
	Service string
	ID      string
	Prefix  string   // of the id
	Tags    []string // all must match

	IDs, Owners []string // one of them, with 1 to 1,000 entries, or nil

	After     *uint64 // resume after this revision, without a snapshot
	Bookmarks bool    // report the revision every 15 s, for After
}

func (q WatchQuery) values() url.Values {
	v := Query{Service: q.Service, Prefix: q.Prefix, Tags: q.Tags}.values()
	setParam(v, "id", q.ID)
	for _, id := range q.IDs {
		v.Add("id", id)
	}
	for _, owner := range q.Owners {
		v.Add("owner", wire.EscapeOwner(owner))
	}
	return v
}

// Change is an event, a part of a snapshot, or a bookmark, as its Type says.
type Change struct {
	wire.Event

	Leases    []wire.Lease // of a "snapshot"
	More      bool         // further parts follow
	Restarted bool         // this snapshot replaces everything delivered before

	data []byte // the JSON of an event of wire.ViewOwners or wire.ViewCount
}

// Watch delivers a snapshot of the live leases, and then each change, once and in order. It resumes
// after failures, with a new snapshot if the missed events are gone. It ends with an error when ctx
// ends or the cluster refuses it. For only the current list, use [Client.View].
func (c *Client) Watch(ctx context.Context, q WatchQuery) iter.Seq2[Change, error] {
	return stream(ctx, c, func(ctx context.Context, yield func(Change) bool) error {
		if q.IDs != nil && len(q.IDs) == 0 || q.Owners != nil && len(q.Owners) == 0 {
			return call.InvalidField("id", "the list of ids or owners is empty: want at least one, or nil for all leases")
		}
		return newWatcher(c, q).followNodes(ctx, yield)
	})
}

// stream delivers the values of run, whose context also ends with the client. The last value has its
// error, unless that is errEnough.
func stream[T any](ctx context.Context, c *Client, run func(ctx context.Context, yield func(T) bool) error) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		err := c.checkUsable()
		if err == nil {
			ctx, cancel := c.untilClosed(ctx)
			defer cancel(context.Canceled)
			err = run(ctx, func(v T) bool { return yield(v, nil) })
		}
		if !errors.Is(err, errEnough) {
			yield(*new(T), err)
		}
	}
}

// errEnough means that the caller has left its loop.
var errEnough = errors.New("the caller has left its loop")

// watcher is one watch, over all its connections. It runs on the caller's goroutine, so changes wait in
// the network until the caller takes them. It leaves a frozen node within 5 s, and a silent connection
// after 45 s. With Config.TokenFile, it waits for a new token if its own has expired or was revoked.
type watcher struct {
	client    *Client
	query     url.Values
	endpoints *transport.Rotation // of its own, so that watches spread over the nodes
	marks     bool                // the caller wants bookmarks
	keepalive string              // the value of wire.HeaderKeepalive; "" means "true"

	after *uint64 // where to begin or to continue; nil asks for a snapshot
	heard bool    // after is the revision of a change that was delivered
	begun bool    // changes were delivered before, so a new snapshot makes them void

	admitted bool // a connection was made before
	denials  transport.Denials

	failures int   // how many connections in a row could not be made
	failure  error // why the last of them could not be made; nil while there is a connection

	reported dataAge           // of the node's data, by the header of the stream or its last bookmark
	opened   bootclock.Instant // when the request of the stream was sent
	date     time.Time         // of its response, by the node's clock; zero if unknown
	onOpened func(error)       // set by a View: gets the result of each attempt to connect
}

func newWatcher(c *Client, q WatchQuery) *watcher {
	return &watcher{
		client: c, query: q.values(), endpoints: c.transport.NewRotation(), marks: q.Bookmarks,
		after: q.After, begun: q.After != nil,
	}
}

// followNodes opens one connection after another and delivers their changes.
func (w *watcher) followNodes(ctx context.Context, yield func(Change) bool) error {
	t := w.client.transport
	err := t.Retry.Reconnect(ctx, func() (final bool, _ http.Header, _ error) {
		began, token := time.Now(), t.Credentials.Last()
		header, err := w.followNode(ctx, yield)
		switch {
		case errors.Is(err, errEnough):
			final = true
		case ctx.Err() != nil:
		case errors.Is(err, wire.CodeCompacted) || w.isAhead(header, began, err):
			w.after, w.heard = nil, false
		case t.Credentials.WasReplaced(token, err):
		default:
			final = w.denials.IsFinal(t, err, w.admitted, w.begun)
		}
		return final, header, err
	})

	if ctx.Err() != nil && w.failure != nil {
		return fmt.Errorf("%w, while the watch had no connection (%w)", context.Cause(ctx), w.failure)
	}
	return err
}

// isAhead reports whether the watch wants to continue after a revision that the cluster has
// never reached, because it is the revision of an earlier cluster. That is certain if the
// node has waited for the revision in vain, and has heard of a leader since the request was
// sent.
func (w *watcher) isAhead(header http.Header, sent time.Time, err error) bool {
	if w.after == nil || !errors.Is(err, wire.CodeTooStale) || header.Get(wire.HeaderStaleness) == "" {
		return false
	}
	origin := originOf(header)
	return origin.Revision < *w.after && origin.Staleness < time.Since(sent)
}

// followNode opens one connection and delivers its changes until it breaks.
func (w *watcher) followNode(ctx context.Context, yield func(Change) bool) (http.Header, error) {
	endpoint, position := w.endpoints.Current()
	sent := w.client.clock.Now()
	f, header, err := endpoint.OpenEventStream(ctx, w.nextCall())
	w.noteOpened(ctx, endpoint, err)
	if w.onOpened != nil && ctx.Err() == nil {
		w.onOpened(err)
	}
	if err == nil {
		w.reported, w.opened = dataAge{sent, originOf(header).Staleness}, sent
		w.date, _ = http.ParseTime(header.Get("Date"))
		err = w.deliverChanges(endpoint, f, yield)
	}
	if transport.IsFailure(err) {
		w.endpoints.Skip(position)
	}
	return header, err
}

// ageOf returns the age of an event by the node's clock, since that of this machine may be wrong.
func (w *watcher) ageOf(event wire.Time) dataAge {
	age := dataAge{w.client.clock.Now(), StalenessUnknown}
	if !w.date.IsZero() {
		now := w.date.Add(time.Second + w.client.clock.Since(w.opened)) // Date is rounded down
		age.staleness = max(0, now.Sub(event.Time()))
	}
	return age
}

// noteOpened notes whether a connection could be made. After several failures it logs the
// reason once. Without that, a watch with a wrong address would wait without any sign of
// the mistake.
func (w *watcher) noteOpened(ctx context.Context, endpoint *transport.Node, err error) {
	switch {
	case err == nil:
		w.failures, w.failure, w.denials, w.admitted = 0, nil, 0, true
	case ctx.Err() == nil:
		if w.failures++; w.failures == reportAfter+1 {
			w.client.log.Warn("the watch has no connection; retrying", "error", err)
		}
		w.failure = err
	case w.failure == nil: // ctx ended before the first connection could fail
		w.failure = &transport.NoAnswerError{Endpoint: endpoint.Host, Err: context.Cause(ctx)}
	}
}

func (w *watcher) nextCall() transport.Call {
	k := transport.Call{Method: http.MethodGet, Path: wire.PathWatch, Query: url.Values{}, Header: http.Header{}}
	maps.Copy(k.Query, w.query)
	if w.keepalive != "" {
		k.Header.Set(wire.HeaderKeepalive, w.keepalive)
	}
	switch {
	case w.after == nil:
	case w.heard:
		k.Header.Set("Last-Event-ID", strconv.FormatUint(*w.after, 10))
	default:
		k.Query.Set("after", strconv.FormatUint(*w.after, 10))
	}
	if len(k.Query["id"])+len(k.Query["owner"]) > maxNamesInURL || w.query.Has(paramView) {
		moveQueryToBody(&k)
	}
	return k
}

// maxNamesInURL is how many ids and owners a watch puts into its URL. Proxies limit a URL to
// about 8 KiB, and an escaped name has up to 384 bytes.
const maxNamesInURL = 10

// moveQueryToBody turns the GET of a watch into a POST with the same parameters.
func moveQueryToBody(k *transport.Call) {
	body := map[string]any{}
	for name, values := range k.Query {
		switch name {
		case "id", "owner", "tag":
			body[name] = values
		case "after":
			body[name] = json.Number(values[0])
		default:
			body[name] = values[0]
		}
	}
	k.Method, k.Query = http.MethodPost, nil
	k.Body, _ = json.Marshal(body) // never fails
}

// deliverChanges delivers the changes of one connection. It closes the connection in any
// case, even if the loop of the caller panics or ends its goroutine. It returns errEnough,
// or the error that ended the connection.
func (w *watcher) deliverChanges(node *transport.Node, f *transport.EventStream, yield func(Change) bool) error {
	defer f.Close()
	first := true // the next snapshot's part is its first
	for {
		got, err := f.NextEvent()
		if err != nil {
			return err
		}
		change, err := changeOf(got)
		if err != nil {
			return &transport.NoAnswerError{Endpoint: node.Host, Err: err}
		}
		if w.wasDelivered(&change) {
			continue
		}
		if change.Type == wire.EventSnapshot {
			change.Restarted, first = first && w.begun, false
		}
		w.updatePosition(&change)
		if change.Type == wire.EventBookmark {
			w.reported = dataAge{w.client.clock.Now(), stalenessOf(got.Data)}
			switch {
			case w.reported.staleness > transport.MaxStaleness:
				// A node that has lost contact with the cluster still sends bookmarks as keepalives.
				node.CheckIfQuiet(transport.CheckEvery)
			case w.keepalive == "": // the frequent bookmarks of a View must not keep clearing the failures of other requests
				node.NoteOutcome(time.Now(), nil, nil)
			}
		}
		if (w.marks || change.Type != wire.EventBookmark) && !yield(change) {
			return errEnough
		}
	}
}

// stalenessOf returns the staleness that a bookmark reports, or StalenessUnknown.
func stalenessOf(bookmark []byte) time.Duration {
	var b wire.Bookmark
	if json.Unmarshal(bookmark, &b) != nil || b.StalenessMS == nil || *b.StalenessMS >= uint64(StalenessUnknown/time.Millisecond) {
		return StalenessUnknown
	}
	return time.Duration(*b.StalenessMS) * time.Millisecond
}

// wasDelivered reports whether the watch has delivered a change before, or should begin
// after it. No node should send such a change, but if one did, passing it on would break
// the promise of Watch.
func (w *watcher) wasDelivered(c *Change) bool {
	switch {
	case w.after == nil || c.Type == wire.EventSnapshot:
		return false
	case c.Type == wire.EventBookmark:
		return c.Revision < *w.after
	}
	return c.Revision <= *w.after
}

// updatePosition notes where to continue after this change. Within a snapshot there is no
// such position: if the rest is lost, the watch needs another snapshot. A watch of counts
// always begins with the current numbers.
func (w *watcher) updatePosition(c *Change) {
	w.begun = w.begun || c.Type != wire.EventBookmark
	w.after, w.heard = nil, false
	if !c.More && w.query.Get(paramView) != wire.ViewCount {
		w.after, w.heard = new(c.Revision), true
	}
}

// changeOf decodes an event. An event of an unknown type is decoded like that of a lease.
func changeOf(f sse.Event) (Change, error) {
	var change Change
	var err error
	if f.Name == wire.EventSnapshot {
		var s wire.Snapshot
		err = json.Unmarshal(f.Data, &s)
		change.Revision, change.Leases, change.More = s.Revision, s.Leases, s.More
	} else {
		err = json.Unmarshal(f.Data, &change.Event)
	}
	if err != nil {
		return Change{}, fmt.Errorf("the event does not come from a rollcall node: %w", err)
	}
	change.Type = f.Name
	if f.Name == wire.EventOwners || f.Name == wire.EventCount {
		change.data = f.Data
	}
	return change, nil
}
