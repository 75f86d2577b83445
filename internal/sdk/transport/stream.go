package transport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"mime"
	"net/http"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/lib/sse"
	"github.com/rollcall/rollcall/internal/lib/transfer"
)

// maxSilence is how long the connection of a watch may stay silent. In that time three
// bookmarks are missing.
const maxSilence = 3 * wire.BookmarkEvery

// lateBookmark is how long the connection may stay silent before the client checks the
// node, because a bookmark is late.
const lateBookmark = wire.BookmarkEvery + 5*time.Second

var (
	errSilent      = errors.New("the node was silent for too long")
	errStreamEnded = errors.New("the event stream ended")
)

// EventStream is one connection of a watch. Only one goroutine uses and closes it.
type EventStream struct {
	node    *Node
	ctx     context.Context
	cancel  context.CancelCauseFunc
	alarm   *time.Timer // cancels ctx if the node stays silent; runs only while the stream waits for the node
	check   *time.Timer // has the node checked if it is late; runs at the same times as alarm
	release func()      // ends the registration by supervise, and the monitoring
	body    io.ReadCloser
	reader  transfer.Reader // reads body
	events  *sse.Reader
	unwatch func() // ends the monitoring for watchRead; nil until the first keepalive, because a proxy may drop the header that asks for them

	lineBegan time.Time // when the line that is arriving began to; zero between lines

	bookmarks bool // the stream has asked for bookmarks as its keepalives
	muted     bool // the lines being read are those of such a bookmark, or may be
}

// OpenEventStream opens a stream of server-sent events. It returns the same errors as try, and the
// header of the answer if there is one.
func (n *Node) OpenEventStream(ctx context.Context, k Call) (*EventStream, http.Header, error) {
	f := &EventStream{node: n, check: n.checkAfter(slowAfter)}
	f.ctx, f.cancel = context.WithCancelCause(ctx)
	f.alarm = time.AfterFunc(n.client.RequestTimeout, func() { f.cancel(errSilent) })
	leave, unmonitor := n.supervise(&openRequest{cancel: f.cancel, needsLeader: true}), n.MonitorForFailover()
	f.release = func() { leave(); unmonitor() }

	req, err := n.newRequest(f.ctx, &k)
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	req.Header.Set("Accept", wire.TypeEvents)
	req.Header.Set(wire.HeaderKeepalive, cmp.Or(k.Header.Get(wire.HeaderKeepalive), "true"))
	f.bookmarks = req.Header.Get(wire.HeaderKeepalive) == wire.KeepaliveBookmarks

	sent := time.Now()
	header, err := f.open(req)
	if ctx.Err() == nil { // else the user has ended it
		n.client.Meter.AddTry(time.Since(sent), IsFailure(err))
		n.NoteOutcome(sent, header, err)
	}
	if err != nil {
		f.Close()
	}
	return f, header, err
}

// open sends the request, and prepares to read events from the answer.
func (f *EventStream) open(req *http.Request) (http.Header, error) {
	c := f.node.client
	res, err := c.waiting.Do(req)
	if err != nil {
		return nil, f.causeOf(explainDial(err))
	}
	f.body, f.reader = res.Body, transfer.Reader{From: res.Body, OnProgress: f.noteProgress}
	f.events = sse.NewReader(f, int(c.MaxAnswer))
	f.events.OnLine = f.noteLine

	switch media, _, _ := mime.ParseMediaType(res.Header.Get("Content-Type")); {
	case res.StatusCode/100 != 2:
		err = f.node.readProblem(res, c.MaxAnswer, f.causeOf)
	case media != wire.TypeEvents:
		err = foreignAnswer(f.node.Host, errOtherAnswer)
	case f.node.isOutdated(res.Header):
		err = errStaleView
	}
	return res.Header, err
}

// noteLine restarts the timers after every line except a keepalive. The first keepalive
// starts the watchdog. Like keepalives, frequent bookmarks do not count as hearing from the
// node, or the client would keep using a node at which all other requests hang.
func (f *EventStream) noteLine(line []byte) {
	switch {
	case string(line) != ": "+wire.KeepaliveComment:
		f.startTimers()
		if name, ok := bytes.CutPrefix(line, []byte("event: ")); ok && string(name) != wire.EventBookmark {
			f.muted = false
		}
		if !f.muted {
			f.node.setToNow(&f.node.lastHeard)
		}
	case f.unwatch == nil:
		f.unwatch = f.node.monitor()
	}
}

// noteProgress reports data that ends in the middle of a line. One line of a snapshot may take minutes,
// and the node's other responses wait behind it.
func (f *EventStream) noteProgress(data []byte) {
	if f.lineBegan.IsZero() || bytes.IndexByte(data, '\n') >= 0 {
		f.lineBegan = time.Now()
	}
	if data[len(data)-1] == '\n' {
		f.lineBegan = time.Time{}
		return
	}

	f.node.noteArriving(f.lineBegan)
}

// Read reads from the connection. Any bytes count as activity, because one event may take long
// over a slow line.
func (f *EventStream) Read(p []byte) (int, error) {
	if f.unwatch != nil {
		returned := make(chan struct{})
		defer close(returned)
		defer time.AfterFunc(watchdogAfter, func() { f.watchRead(returned) }).Stop()
	}
	n, err := f.reader.Read(p)
	if n > 0 {
		f.node.setToNow(&f.node.lastActive)
	}
	return n, err
}

// startTimers starts the time in which the node has to send something.
func (f *EventStream) startTimers() {
	f.alarm.Reset(maxSilence)
	f.check.Reset(lateBookmark)
}

// stopTimers stops that time while the caller is busy with an event.
func (f *EventStream) stopTimers() {
	f.alarm.Stop()
	f.check.Stop()
}

// NextEvent returns the next event. The time between two calls does not count as silence of
// the node.
func (f *EventStream) NextEvent() (sse.Event, error) {
	f.startTimers()
	defer f.stopTimers()
	f.muted = f.bookmarks
	got, err := f.events.Next()
	switch {
	case errors.Is(err, io.EOF):
		err = errStreamEnded
	case errors.Is(err, sse.ErrTooLarge):
		err = ErrTooLarge
	}
	if err != nil {
		return sse.Event{}, f.causeOf(err)
	}
	return got, nil
}

// causeOf returns the error for a failed read or write: the reason why the stream was
// cancelled, or err if it was not.
func (f *EventStream) causeOf(err error) error {
	switch cause := context.Cause(f.ctx); cause {
	case nil:
	case errSilent, errNodeSilent, errNodeStale:
		err = cause
	default:
		return cause
	}
	return noAnswer(f.node.Host, err)
}

// Close ends the stream and its connection.
func (f *EventStream) Close() {
	f.stopTimers()
	f.release()
	if f.unwatch != nil {
		f.unwatch()
	}
	f.cancel(errStreamEnded)
	if f.body != nil {
		_ = f.body.Close()
	}
}

// watchdogAfter is how long a read may block before the watchdog looks at it.
const watchdogAfter = 2 * wire.KeepaliveEvery

// watchRead ends the stream if its keepalives have stopped although its endpoint responds on other
// connections. That happens when a node freezes behind a load balancer, or when a firewall drops one
// connection. It is called when a read has blocked for watchdogAfter, and returns when that read does.
func (f *EventStream) watchRead(returned <-chan struct{}) {
	since := time.Now().Add(-watchdogAfter)
	for !notify.Closed(returned) {
		silent, _ := f.node.silence()
		suspect := time.Since(since)-silent > wire.KeepaliveEvery // the endpoint has responded since the keepalive was due

		// A suspect stream gets one more interval, because the connections over an interrupted line do
		// not all recover at the same moment.
		if !Await(f.ctx, returned, max(wire.KeepaliveEvery, 2*f.node.client.Meter.P95())) {
			return
		}
		if suspect && !notify.Closed(returned) {
			f.cancel(errSilent)
		}
	}
}

// Bulk sends a call whose body or response may be larger than the memory. It has no timeout, and
// tries each endpoint at most once. setBody completes the request of each try.
func (c *Client) Bulk(ctx context.Context, k Call, setBody func(*http.Request) error) (io.ReadCloser, http.Header, error) {
	var failed FailedTries
	for range c.nodes {
		n, position := c.Endpoints.Current()
		res, err := n.bulkOnce(ctx, k, setBody)
		if err == nil {
			return res.Body, res.Header, nil
		}
		failed.Note(Reply{}, err, c.Retry)
		if ctx.Err() != nil {
			return nil, nil, context.Cause(ctx)
		}
		if IsFailure(err) {
			c.Endpoints.Skip(position)
		}
		if !IsRetryable(err) || k.Method != http.MethodGet && !hadNoEffect(err) {
			break
		}
	}
	return nil, nil, failed.Err
}

// bulkOnce sends the request, and returns a successful answer or an error.
// If the node is found to hang, a GET is cancelled. Other requests are not, because they
// may be nearly done.
func (n *Node) bulkOnce(ctx context.Context, k Call, setBody func(*http.Request) error) (_ *http.Response, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer func() {
		if err != nil {
			cancel(nil)
		}
	}()
	req, err := n.newRequest(ctx, &k)
	if err == nil {
		err = setBody(req)
	}
	if err != nil {
		return nil, err
	}
	if k.Method == http.MethodGet {
		defer n.supervise(&openRequest{cancel: cancel, longPoll: true})()
	}

	sent := time.Now()
	res, err := n.client.waiting.Do(req)
	if err != nil {
		err = n.noAnswer(ctx, explainDial(err))
		if context.Cause(ctx) == nil || errors.Is(err, errNodeSilent) {
			n.NoteOutcome(sent, nil, err)
		}
		return nil, err
	}
	if res.StatusCode/100 != 2 {
		defer res.Body.Close()
		return nil, n.readProblem(res, MaxHeaderSize, func(err error) error { return noAnswer(n.Host, err) })
	}
	res.Body = &bulkAnswer{ReadCloser: res.Body, host: n.Host, ctx: ctx, cancel: cancel}
	return res, nil
}

// bulkAnswer is the body of a large answer. A read fails if it has to wait too long,
// because then the node hangs. Only one goroutine may read it.
type bulkAnswer struct {
	io.ReadCloser
	host   string
	cancel context.CancelCauseFunc
	ctx    context.Context
}

func (b *bulkAnswer) Read(p []byte) (int, error) {
	alarm := time.AfterFunc(maxSilence, func() { b.cancel(errSilent) })
	defer alarm.Stop()

	n, err := b.ReadCloser.Read(p)
	if err != nil && errors.Is(context.Cause(b.ctx), errSilent) {
		err = noAnswer(b.host, errSilent)
	}
	return n, err
}

func (b *bulkAnswer) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}
