package api

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/watch"
)

// getMailbox counts what is in a mailbox.
func (s *Server) getMailbox(_ context.Context, r *request) (answer, error) {
	var box registry.Mailbox
	s.view(r, func(replica *registry.Replica, mono time.Duration) {
		box = replica.Mailbox(r.ns, r.param, replica.ClusterNow(mono))
	})
	return answer{status: http.StatusOK, body: wire.Mailbox{
		NS:          r.ns,
		ID:          r.param,
		Pending:     box.Pending,
		Dead:        box.Dead,
		Bytes:       box.Bytes,
		OldestAgeMS: box.OldestAgeMS,
		LastOffset:  box.Last,
	}}, nil
}

// getMessage returns the state of one message.
func (s *Server) getMessage(_ context.Context, r *request) (answer, error) {
	var m registry.Message
	var known bool
	s.view(r, func(replica *registry.Replica, _ time.Duration) {
		m, known = replica.Message(r.ns, r.param, r.message)
	})
	if !known {
		return answer{}, noMessage(r.ns, r.param)
	}
	return answer{status: http.StatusOK, body: wire.MessageStatus{
		ID: showUUID(m.ID), Offset: m.Offset, State: m.State.String(), Attempts: m.Attempts,
	}}, nil
}

// getMessages returns the pending messages of a mailbox. With wait_ms it waits for one.
func (s *Server) getMessages(ctx context.Context, r *request) (answer, error) {
	q, err := r.mailQuery()
	if err != nil {
		return answer{}, err
	}
	for range pageTries {
		page, err := s.awaitMail(ctx, r, &q)
		if err != nil {
			return answer{}, err
		}
		letters, err := s.readMessages(q.box, page.Messages)
		if err != nil {
			return answer{}, err
		}
		if len(letters) == len(page.Messages) {
			if r.http.Method != http.MethodHead {
				s.recordRedelivery(ctx, r.caller, q.box, page.Messages, func() {})
			}
			body := mailPage{Messages: letters, Next: page.Next, Gap: showGap(page.Gap), Restarted: q.restarted}
			return answer{status: http.StatusOK, body: body}, nil
		}
	}
	return answer{}, fmt.Errorf("%w: the mailbox changes faster than it can be read", ErrOverloaded)
}

// pageTries is how often a page of a mailbox is read again because messages ended before
// their bodies were fetched. Without those messages the page would show a state that the
// mailbox never had: one ack ends all the messages that it names at once.
const pageTries = 10

// mailQuery is the decoded query of a request for messages.
type mailQuery struct {
	box   registry.Identity
	after uint64
	limit int
	wait  time.Duration

	restarted bool // after was an offset that this mailbox never had, and is 0 instead
}

func (r *request) mailQuery() (q mailQuery, err error) {
	q.box = registry.Identity{NS: r.ns, ID: r.param}
	if q.after, err = r.query.integer(paramAfter, 0, wire.Unknown, 0); err != nil {
		return q, err
	}
	if q.limit, err = r.query.limit(); err != nil {
		return q, err
	}
	wait, err := r.query.integer(paramWait, 0, uint64(wire.MaxWait.Milliseconds()), 0)
	q.wait = time.Duration(wait) * time.Millisecond
	return q, err
}

func showGap(gap *registry.Gap) *wire.Gap {
	if gap == nil {
		return nil
	}
	return &wire.Gap{From: gap.From, To: gap.To, Cause: registry.MessageExpired.String()}
}

// getDeadLetters lists the messages that were given back too often.
func (s *Server) getDeadLetters(_ context.Context, r *request) (answer, error) {
	limit, err := r.query.limit()
	if err != nil {
		return answer{}, err
	}
	asked := question("dead").with(r.ns, r.param)
	from, after, err := r.numberCursor(asked)
	if err != nil {
		return answer{}, err
	}
	if err := s.awaitPosition(r.http.Context(), from.revision); err != nil {
		return answer{}, err
	}
	dead, more := s.viewDead(r, after, limit)
	tag := deadTag(pageOf(asked, from, limit), dead, more)
	r.header.Set("Etag", tag)
	if matches(r.http.Header["If-None-Match"], tag) {
		return answer{status: http.StatusNotModified}, nil
	}
	letters, err := s.readMessages(registry.Identity{NS: r.ns, ID: r.param}, dead)
	body := deadPage{Messages: letters}
	if more {
		next := strconv.FormatUint(dead[len(dead)-1].Offset, 10)
		body.NextCursor = cursor{after: next, revision: r.firstRevision(from)}.encode(asked)
	}
	return answer{status: http.StatusOK, body: body}, err
}

// viewDead returns the dead letters of a page, and whether there are more.
func (s *Server) viewDead(r *request, after uint64, limit int) (dead []registry.Message, more bool) {
	s.view(r, func(replica *registry.Replica, _ time.Duration) {
		dead = replica.DeadLetters(r.ns, r.param, after, limit+1)
	})
	fit := min(limit, countFitting(dead))
	return dead[:fit], len(dead) > fit
}

func deadTag(asked question, dead []registry.Message, more bool) string {
	tag := newEtag(asked)
	for i := range dead {
		tag.number(dead[i].Offset)
		tag.number(uint64(dead[i].Attempts))
	}
	if more {
		tag.number(1)
	}
	return tag.String()
}

// shortestWait is how long a reader sleeps at least until a nacked message is due again,
// which is only known roughly.
const shortestWait = 5 * time.Millisecond

// awaitMail returns a page with at least one message, or the page at the end of the wait.
// A gap alone does not end the wait, because the reader would get it again at once.
func (s *Server) awaitMail(ctx context.Context, r *request, q *mailQuery) (registry.MessagePage, error) {
	page := s.readMail(ctx, r, q)
	if q.wait == 0 || len(page.Messages) > 0 {
		return page, nil
	}
	if err := s.enterPool(s.streams, r.caller); err != nil {
		return page, err
	}
	defer s.leavePool(s.streams, r.caller)
	listener, bell := s.node.Hub().Listen(), watch.BellOf(q.box)
	defer listener.Close()
	if err := listener.Add(&bell); err != nil {
		return page, fmt.Errorf("%w: %w", ErrOverloaded, err)
	}
	r.extendDeadlines(q.wait)
	ctx, cancel := context.WithTimeout(ctx, q.wait)
	defer cancel()
	if r.caller.token != nil {
		defer s.onTokenEnd(r.caller, func(error) { cancel() })()
	}
	for over := false; ; over = s.waitMail(ctx, listener.C(), page.DueMS) {
		listener.Take() // before the view: a bell rings again only after it was taken
		if err := s.checkCaller(r.caller); err != nil {
			return page, err
		}
		if err := s.judgeStaleness(r); err != nil {
			return page, err
		}
		if page = s.readMail(ctx, r, q); len(page.Messages) > 0 {
			return page, nil
		}
		if err := s.judgePoll(r, over); over || err != nil {
			return page, err
		}
	}
}

// waitMail returns when the bell of the mailbox rang or a nacked message may be due
// again. It returns true when the wait is over.
func (s *Server) waitMail(ctx context.Context, rang <-chan struct{}, dueMS uint64) (over bool) {
	due := wire.BookmarkEvery // to check that a leader still vouches for this node
	if dueMS > 0 {
		due = min(due, max(shortestWait, time.Duration(dueMS)*time.Millisecond))
	}
	timer := time.NewTimer(due)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return true
	case <-s.streams.done:
		return true
	case <-rang:
	case <-timer.C:
	}
	return false
}

// readMail returns a page of a mailbox. A reader that stands at an offset which the
// mailbox never gave has it from an earlier cluster, or from a node that is ahead of
// this one. Once a quorum has said which, it reads from the oldest message.
func (s *Server) readMail(ctx context.Context, r *request, q *mailQuery) registry.MessagePage {
	page, beyond := s.viewMail(r, q)
	if !beyond || s.awaitConsistency(ctx, Linearizable) != nil {
		return page
	}
	if page, beyond = s.viewMail(r, q); beyond {
		q.after, q.restarted = 0, true
		page, _ = s.viewMail(r, q)
	}
	return page
}

// viewMail returns a page that is not too large, and whether the mailbox ends before
// the offset that was asked after.
func (s *Server) viewMail(r *request, q *mailQuery) (page registry.MessagePage, beyond bool) {
	r.reading.viewed = false // the answer has the revision of the last view
	s.view(r, func(replica *registry.Replica, mono time.Duration) {
		now := replica.ClusterNow(mono)
		beyond = q.after > replica.LastOffset(q.box.NS, q.box.ID)
		page = replica.Messages(q.box.NS, q.box.ID, q.after, q.limit, now)
		if fit := countFitting(page.Messages); fit < len(page.Messages) {
			page = replica.Messages(q.box.NS, q.box.ID, q.after, fit, now)
		}
	})
	return page, beyond
}

// maxPageBytes bounds the bodies of one page of messages. A page has at least one
// message, however large.
const maxPageBytes = 4 << 20

// countFitting returns how many of the messages one page may hold.
func countFitting(messages []registry.Message) int {
	bytes := 0
	for i := range messages {
		if bytes += int(messages[i].Size); bytes > maxPageBytes && i > 0 {
			return i
		}
	}
	return len(messages)
}

// readMessages fetches the bodies of messages that a view returned. It leaves out
// messages that have ended since.
func (s *Server) readMessages(box registry.Identity, messages []registry.Message) ([]wire.Message, error) {
	all := make([]wire.Message, 0, len(messages))
	for i := range messages {
		m, there, err := s.readMessage(box, &messages[i])
		if err != nil {
			return nil, err
		}
		if there {
			all = append(all, m)
		}
	}
	return all, nil
}

// readMessage returns a message with its body, or false when the message has ended.
func (s *Server) readMessage(box registry.Identity, m *registry.Message) (wire.Message, bool, error) {
	record, found, err := s.node.Record(registry.KindBody, m.Key[:])
	if err == nil && !found {
		return wire.Message{}, false, s.checkMissing(box, m)
	}
	if err != nil {
		return wire.Message{}, false, fmt.Errorf("read the body of message %s: %w", showUUID(m.ID), err)
	}
	body, err := registry.DecodeBody(record)
	if err != nil {
		return wire.Message{}, false, fmt.Errorf("decode the body of message %s: %w", showUUID(m.ID), err)
	}
	shown := showMessage(m, &body)
	if m.Attempts > 0 {
		if shown.Reason, err = s.nackReason(m); err != nil {
			return wire.Message{}, false, err
		}
	}
	return shown, true, nil
}

// checkMissing returns an error when a message without a body has not ended since it was
// seen: then the body is lost.
func (s *Server) checkMissing(box registry.Identity, seen *registry.Message) (err error) {
	s.node.View(func(replica *registry.Replica, _ time.Duration) {
		m, known := replica.Message(box.NS, box.ID, seen.ID)
		if known && m.Offset == seen.Offset && (m.State == registry.MessagePending || m.State == registry.MessageDead) {
			err = fmt.Errorf("message %s of %s/%s has no body", showUUID(m.ID), box.NS, box.ID)
		}
	})
	return err
}

// nackReason returns the reason of the last nack of a message, "" when it had none.
func (s *Server) nackReason(m *registry.Message) (string, error) {
	record, _, err := s.node.Record(registry.KindReason, m.Key[:])
	if err != nil {
		return "", fmt.Errorf("read the reason of message %s: %w", showUUID(m.ID), err)
	}
	if len(record) == 0 {
		return "", nil
	}
	text, err := registry.DecodeReason(record)
	if err != nil {
		return "", fmt.Errorf("the reason of message %s: %w", showUUID(m.ID), err)
	}
	return text, nil
}

func showMessage(m *registry.Message, body *registry.Body) wire.Message {
	shown := wire.Message{
		ID:         showUUID(m.ID),
		Offset:     m.Offset,
		From:       body.From,
		EnqueuedAt: wire.Time(body.Wall),
		Attempts:   m.Attempts,
	}
	if body.Binary {
		shown.BodyB64 = new(base64.StdEncoding.EncodeToString(body.Data))
	} else {
		shown.Body = json.RawMessage(body.Data)
	}
	return shown
}

// mailPage and deadPage are answers with messages. Their CBOR has message bodies as CBOR
// values, not as JSON text.
type (
	mailPage wire.MessagesPage
	deadPage wire.DeadPage
)

// cborMessage is a wire.Message in CBOR.
type cborMessage struct {
	ID         string          `json:"id"`
	Offset     uint64          `json:"offset"`
	From       string          `json:"from"`
	Body       cbor.RawMessage `json:"body,omitempty"`
	BodyB64    *string         `json:"body_b64,omitempty"`
	EnqueuedAt wire.Time       `json:"enqueued_at"`
	Attempts   uint32          `json:"attempts"`
	Reason     string          `json:"reason,omitempty"`
}

func messageInCBOR(m *wire.Message) (cborMessage, error) {
	c := cborMessage{
		ID: m.ID, Offset: m.Offset, From: m.From, BodyB64: m.BodyB64,
		EnqueuedAt: m.EnqueuedAt, Attempts: m.Attempts, Reason: m.Reason,
	}
	if m.Body == nil {
		return c, nil
	}
	var err error
	c.Body, err = codec.JSONToCBOR(m.Body)
	return c, err
}

func messagesInCBOR(messages []wire.Message) (all []cborMessage, err error) {
	all = make([]cborMessage, len(messages))
	for i := range messages {
		if all[i], err = messageInCBOR(&messages[i]); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (p mailPage) inCBOR() (any, error) {
	messages, err := messagesInCBOR(p.Messages)
	return struct {
		Messages  []cborMessage `json:"messages"`
		Next      uint64        `json:"next"`
		Gap       *wire.Gap     `json:"gap"`
		Restarted bool          `json:"restarted,omitempty"`
	}{messages, p.Next, p.Gap, p.Restarted}, err
}

func (p deadPage) inCBOR() (any, error) {
	messages, err := messagesInCBOR(p.Messages)
	return struct {
		Messages   []cborMessage `json:"messages"`
		NextCursor string        `json:"next_cursor,omitempty"`
	}{messages, p.NextCursor}, err
}

// pushedMessage is a wire.PushedMessage that can be encoded as JSON and as CBOR.
type pushedMessage wire.PushedMessage

func (p pushedMessage) inCBOR() (any, error) {
	message, err := messageInCBOR(&p.Message)
	return struct {
		Op      string      `json:"op"`
		NS      string      `json:"ns,omitempty"`
		To      string      `json:"to"`
		Message cborMessage `json:"message"`
	}{p.Op, p.NS, p.To, message}, err
}
