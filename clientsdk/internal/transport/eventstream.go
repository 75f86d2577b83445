package transport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/sse"
	"github.com/rollcall/rollcall/internal/lib/transfer"
)

// MaxSilence is how long the connection of a watch may stay silent. In that time three
// bookmarks are missing.
const MaxSilence = 3 * wire.BookmarkEvery

// lateBookmark is how long the connection may stay silent before the client checks the
// node, because a bookmark is late.
const lateBookmark = wire.BookmarkEvery + 5*time.Second

var (
	errSilent      = errors.New("the node was silent for too long")
	errStreamEnded = errors.New("the event stream ended")
)

// EventStream is one connection of a watch. Only one goroutine uses and closes it.
type EventStream struct {
	client   *Client
	Endpoint *url.URL
	ctx      context.Context
	cancel   context.CancelCauseFunc
	alarm    *time.Timer // cancels ctx if the node stays silent; runs only while the stream waits for the node
	check    *time.Timer // has the node checked if it is late; runs at the same times as alarm
	release  func()      // ends the registration by openAt, and the monitoring
	body     io.ReadCloser
	reader   transfer.Reader // reads body
	events   *sse.Reader
	heard    func() // called when something other than a keepalive was received
	monitor  *nodeMonitor
	watchdog *streamWatchdog // nil until the first keepalive, because older nodes send none

	lineBegan time.Time // when the line that is arriving began to; zero between lines

	bookmarks bool // the stream has asked for bookmarks as its keepalives
	muted     bool // the lines being read are those of such a bookmark, or may be
}

// OpenEventStream opens a stream of server-sent events at an endpoint. It returns the same
// errors as tryNode, and the header of the answer if there is one.
func (c *Client) OpenEventStream(ctx context.Context, endpoint *url.URL, k Call) (*EventStream, http.Header, error) {
	f := &EventStream{client: c, Endpoint: endpoint, monitor: c.monitors[endpoint]}
	f.ctx, f.cancel = context.WithCancelCause(ctx)
	f.alarm = time.AfterFunc(c.RequestTimeout, func() { f.cancel(errSilent) })
	f.check = time.AfterFunc(SlowAfter, func() { c.CheckIfQuiet(endpoint, SlowAfter) })
	leave := c.openAt(endpoint, &openRequest{cancel: f.cancel, needsLeader: true})
	unmonitor := c.MonitorForFailover(endpoint)
	f.release = func() { leave(); unmonitor() }
	k.accept = wire.TypeEvents
	req, err := c.newRequest(f.ctx, endpoint, k)
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	req.Header.Set(wire.HeaderKeepalive, cmp.Or(k.Header.Get(wire.HeaderKeepalive), "true"))
	f.bookmarks = req.Header.Get(wire.HeaderKeepalive) == wire.KeepaliveBookmarks
	sent := time.Now()
	res, err := c.waiting.Do(req)
	if err != nil {
		err = f.causeOf(c.withoutURL(err))
		c.noteOpened(ctx, endpoint, sent, nil, err)
		f.Close()
		return nil, nil, err
	}
	f.body = res.Body
	f.heard = func() { c.heardFrom(endpoint) }
	f.reader = transfer.Reader{From: res.Body, OnProgress: func(data []byte) { f.noteProgress(c, data) }}
	if err = f.acceptAnswer(c, res); err == nil && c.isOutdated(endpoint, res.Header) {
		err = errStaleView
	}
	c.noteOpened(ctx, endpoint, sent, res.Header, err)
	if err != nil {
		f.Close()
	}
	return f, res.Header, err
}

// noteOpened notes whether a stream could be opened, unless the user has ended it.
func (c *Client) noteOpened(ctx context.Context, endpoint *url.URL, sent time.Time, header http.Header, err error) {
	if ctx.Err() == nil {
		c.Meter.AddTry(time.Since(sent), IsFailure(err))
		c.NoteOutcome(endpoint, sent, header, err)
	}
}

// acceptAnswer prepares to read events from an answer, or returns the error that the answer
// contains.
func (f *EventStream) acceptAnswer(c *Client, res *http.Response) error {
	limit := c.MaxAnswer
	if res.StatusCode/100 != 2 {
		r := Reply{Header: res.Header}
		var err error
		if r.Body, err = io.ReadAll(io.LimitReader(res.Body, limit)); err != nil {
			return f.causeOf(err)
		}
		return c.problemOf(f.Endpoint, res.StatusCode, r)
	}
	if media, _, _ := mime.ParseMediaType(res.Header.Get("Content-Type")); media != wire.TypeEvents {
		return f.causeOf(fmt.Errorf("the response does not come from a rollcall node: %w", errOtherAnswer))
	}
	f.events = sse.NewReader(f, int(limit))
	f.events.OnLine = f.noteLine
	return nil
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
			f.heard()
		}
	case f.watchdog == nil:
		f.watchdog = newStreamWatchdog(f.monitor, f.cancel)
	}
}

// noteProgress reports data that ends in the middle of a line. One line of a snapshot may take minutes,
// and the node's other responses wait behind it.
func (f *EventStream) noteProgress(c *Client, data []byte) {
	if f.lineBegan.IsZero() || bytes.IndexByte(data, '\n') >= 0 {
		f.lineBegan = time.Now()
	}
	if data[len(data)-1] == '\n' {
		f.lineBegan = time.Time{}
		return
	}

	c.noteArriving(f.Endpoint, f.lineBegan)
}

// Read reads from the connection. Any bytes count as activity, because one event may take long
// over a slow line.
func (f *EventStream) Read(p []byte) (int, error) {
	if f.watchdog != nil {
		f.watchdog.arm()
		defer f.watchdog.disarm()
	}
	n, err := f.reader.Read(p)
	if n > 0 {
		f.monitor.noteActivity()
	}
	return n, err
}

// startTimers starts the time in which the node has to send something.
func (f *EventStream) startTimers() {
	f.alarm.Reset(MaxSilence)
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
		err = f.client.Errors.TooLarge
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
	return f.client.Errors.NoAnswer(f.Endpoint.Host, err)
}

// Close ends the stream and its connection.
func (f *EventStream) Close() {
	f.stopTimers()
	f.release()
	if f.watchdog != nil {
		f.watchdog.release()
	}
	f.cancel(errStreamEnded)
	if f.body != nil {
		_ = f.body.Close()
	}
}

// withoutURL removes the URL from an error of http.Client, because the caller names the
// endpoint.
func (c *Client) withoutURL(err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		return c.Errors.Explain(wrapped.Err)
	}
	return err
}
