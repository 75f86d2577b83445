package node

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/gorilla/websocket"
	"github.com/rollcall/rollcall/api/wire"
)

// mailClient sends messages to a mailbox of its own during a storm, reads them, gives
// them back and acknowledges them. It compares every answer with the answers before.
type mailClient struct {
	*leaseClient
	number    int
	sent      int                       // messages that it tried to send
	last      uint64                    // offset of the newest message
	pending   map[string]waitingMessage // messages that were sent and not yet acknowledged by the reader, by id
	acked     []string
	undecided map[string]bool // messages with a request whose outcome is not known, by id
}

// waitingMessage is a message that waits in the mailbox.
type waitingMessage struct {
	offset   uint64
	body     string
	attempts uint32
}

func newMailClient(w *leaseClient, number int) *mailClient {
	return &mailClient{leaseClient: w, number: number, pending: make(map[string]waitingMessage), undecided: make(map[string]bool)}
}

func (p *mailClient) mailboxPath() string { return fmt.Sprint("/v1/mailboxes/box-", p.number) }

func (p *mailClient) run(ctx context.Context) {
	for ctx.Err() == nil {
		switch p.rnd.IntN(7) {
		case 0:
			p.readMailbox()
		case 1:
			p.ackMessages(ctx)
		case 2:
			p.giveBack(ctx)
		case 3:
			p.sendShortLived(ctx)
		default:
			p.sendMessage(ctx)
		}
		sleep(time.Duration(50+p.rnd.IntN(200)) * time.Millisecond)
	}
}

// sendUntilDecided sends a request until its answer is final. It returns false if the
// storm ended before that.
func (p *mailClient) sendUntilDecided(ctx context.Context, path string, body, into any) bool {
	for ctx.Err() == nil {
		a, ok := p.sendRequest("POST", p.mailboxPath()+path, body)
		if !ok {
			continue
		}
		if a.status != http.StatusOK && a.status != http.StatusCreated {
			p.t.Errorf("POST %s%s: %d %s", p.mailboxPath(), path, a.status, a.body)
			return false
		}
		a.decodeInto(p.t, into)
		return true
	}
	return false
}

func (p *mailClient) sendMessage(ctx context.Context) {
	p.sent++
	id, body := fmt.Sprintf("%08x-0000-4000-8000-%012x", p.number, p.sent), fmt.Sprintf(`{"n":%d}`, p.sent)
	var sent wire.Sent
	p.undecided[id] = true
	if !p.sendUntilDecided(ctx, "/messages", wire.NewMessage{ID: id, From: "storm", Body: json.RawMessage(body)}, &sent) {
		return
	}
	delete(p.undecided, id)
	if sent.ID != id || p.last > 0 && sent.Offset != p.last+1 || sent.State != "pending" {
		p.t.Errorf("sent as number %d to box %d: %+v", p.last+1, p.number, sent)
	}
	p.last = sent.Offset
	p.pending[id] = waitingMessage{offset: sent.Offset, body: body}
	p.counts.sent++
}

// sendShortLived sends a message that expires before anybody reads it.
func (p *mailClient) sendShortLived(ctx context.Context) {
	for ctx.Err() == nil {
		a, ok := p.sendRequest("POST", shortLivedMailbox+"/messages", wire.NewMessage{Body: json.RawMessage(`1`), TTLMS: 1000})
		if ok && a.status != http.StatusCreated {
			p.t.Errorf("a brief message: %d %s", a.status, a.body)
		}
		if ok {
			return
		}
	}
}

const shortLivedMailbox = "/v1/mailboxes/brief"

// randomPending returns up to four messages that wait. The same seed gives the same ones.
func (p *mailClient) randomPending() []string {
	ids := slices.Sorted(maps.Keys(p.pending))
	p.rnd.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	return ids[:min(len(ids), 1+p.rnd.IntN(4))]
}

func (p *mailClient) ackMessages(ctx context.Context) {
	ids := p.randomPending()
	if len(ids) == 0 {
		return
	}
	var acked wire.Acked
	for _, id := range ids {
		p.undecided[id] = true
	}
	if !p.sendUntilDecided(ctx, "/ack", wire.Ack{IDs: ids}, &acked) {
		return
	}
	for _, id := range ids {
		delete(p.undecided, id)
		delete(p.pending, id)
	}
	p.acked = append(p.acked, ids...)
	if acked.Pending != len(p.pending) {
		p.t.Errorf("box %d has %d pending after an ack, want %d", p.number, acked.Pending, len(p.pending))
	}
}

// giveBack nacks a message, at most three times. The later messages stay readable.
func (p *mailClient) giveBack(ctx context.Context) {
	for _, id := range p.randomPending() {
		m := p.pending[id]
		if m.attempts == 3 {
			continue
		}
		p.undecided[id] = true
		if !p.sendUntilDecided(ctx, "/nack", wire.Nack{IDs: []string{id}, Attempt: m.attempts + 1, Reason: "storm", Unordered: true}, &wire.Nacked{}) {
			return
		}
		delete(p.undecided, id)
		m.attempts++
		p.pending[id] = m
		return
	}
}

// readMailbox checks that all waiting messages are there, once and in order. Messages
// that were given back may be missing until they are due again.
func (p *mailClient) readMailbox() {
	a, ok := p.sendRequest("GET", p.mailboxPath()+"/messages?limit=1000&consistency=linearizable", nil)
	if !ok {
		return
	}
	var page wire.MessagesPage
	a.decodeInto(p.t, &page)
	seen := p.checkPage(&page)
	for id, m := range p.pending {
		if !seen[id] && m.attempts == 0 && !p.undecided[id] {
			p.t.Errorf("message %d of box %d is not there: %s", m.offset, p.number, a.body)
		}
	}
	p.counts.mailRead++
}

// checkPage compares a page with the messages that should wait, and returns its ids.
func (p *mailClient) checkPage(page *wire.MessagesPage) map[string]bool {
	seen := make(map[string]bool)
	last := uint64(0)
	for _, m := range page.Messages {
		want, known := p.pending[m.ID]
		fits := m.Offset == want.offset && string(m.Body) == want.body && m.Attempts == want.attempts && m.From == "storm"
		if m.Offset <= last || !p.undecided[m.ID] && (!known || !fits) {
			p.t.Errorf("box %d: read %+v %s after offset %d, want %+v", p.number, m, m.Body, last, want)
		}
		last, seen[m.ID] = m.Offset, true
	}
	if page.Gap != nil {
		p.t.Errorf("box %d has a gap: %+v", p.number, page.Gap)
	}
	return seen
}

// finish checks after the storm that every node has all waiting messages, and knows that
// the others are acknowledged.
func (p *mailClient) finish(c *cluster) {
	for _, r := range c.nodes {
		var brief wire.Mailbox
		c.mustRequest(r, "GET", shortLivedMailbox+"?consistency=linearizable", nil, 200).decodeInto(c.t, &brief)
		if brief.Pending > 0 {
			p.t.Errorf("on %s brief messages did not end: %+v", r.name, brief)
		}
		var page wire.MessagesPage
		c.mustRequest(r, "GET", p.mailboxPath()+"/messages?limit=1000&consistency=linearizable", nil, 200).decodeInto(c.t, &page)
		seen := p.checkPage(&page)
		for id, m := range p.pending {
			if !seen[id] && !p.undecided[id] {
				p.t.Errorf("%s lacks message %d of box %d: %+v", r.name, m.offset, p.number, m)
			}
		}
		for _, id := range p.acked {
			var status wire.MessageStatus
			c.mustRequest(r, "GET", p.mailboxPath()+"/messages/"+id, nil, 200).decodeInto(c.t, &status)
			if status.State != "acked" {
				p.t.Errorf("on %s an acknowledged message is %+v", r.name, status)
			}
		}
	}
}

// sessionClient holds a lease over WebSocket sessions, on one node after another. It
// sends messages to itself by HTTP requests to any node, and checks that its session gets
// them.
type sessionClient struct {
	*leaseClient
	ws      *websocket.Conn // nil while there is no session
	rid     int
	epoch   uint64
	seq     uint64
	sent    int
	waiting []string // ids of messages that were sent and that it has not tried to acknowledge
	pushed  []string // ids of messages that this session got and that are not acknowledged
	last    uint64   // offset of the last message that this session got
}

// frame has the fields of the server's frames that this client uses.
type frame struct {
	Op      string       `json:"op"`
	RID     int          `json:"rid"`
	Code    string       `json:"code"`
	Epoch   uint64       `json:"epoch"`
	Message wire.Message `json:"message"`
}

func (a *sessionClient) run(ctx context.Context) {
	for ctx.Err() == nil {
		if a.ws == nil && !a.openSession(a.hosts[a.rnd.IntN(len(a.hosts))]) {
			sleep(100 * time.Millisecond)
			continue
		}
		a.sendMessage(ctx)
		if a.awaitPushed(3*time.Second) && a.renewAndAck() {
			a.counts.pushed++
		} else {
			a.closeSession()
		}
		sleep(time.Duration(a.rnd.IntN(200)) * time.Millisecond)
	}
}

func (c *cluster) dialSessionWithin(host string, timeout time.Duration) (*websocket.Conn, error) {
	dial := c.peers.Host(clientHost)
	d := websocket.Dialer{
		Subprotocols: []string{wire.SessionJSON}, HandshakeTimeout: timeout,
		NetDialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return dial.Dial(ctx, addr) },
	}
	ws, resp, err := d.Dial("ws://"+host+":7700/v1/session", nil)
	if resp != nil {
		resp.Body.Close()
	}
	return ws, err
}

// openSession opens a session on a node and registers the lease over it.
func (a *sessionClient) openSession(host string) bool {
	ws, err := a.c.dialSessionWithin(host, 2*time.Second)
	if err != nil {
		return false
	}
	a.ws, a.pushed, a.last = ws, nil, 0
	got, ok := a.sendFrame("register", map[string]any{"id": a.id, "service": "storm", "ttl_ms": 5000})
	if !ok {
		a.closeSession()
		return false
	}
	a.epoch, a.seq = got.Epoch, 0
	return true
}

func (a *sessionClient) closeSession() {
	if a.ws != nil {
		a.ws.Close()
	}
	a.ws = nil
}

// sendFrame sends a request over the session and waits for its answer. It returns false if
// the session has to be closed.
func (a *sessionClient) sendFrame(op string, members map[string]any) (got frame, ok bool) {
	a.rid++
	members["op"], members["rid"] = op, a.rid
	if a.ws.WriteJSON(members) != nil {
		return frame{}, false
	}
	for {
		if got, ok = a.readFrame(3 * time.Second); !ok || got.RID == a.rid {
			return got, ok && got.Op == wire.OpOK
		}
	}
}

// readFrame reads a frame. It notes messages, and checks that they come in order and only
// once.
func (a *sessionClient) readFrame(within time.Duration) (got frame, ok bool) {
	_ = a.ws.SetReadDeadline(time.Now().Add(within))
	if a.ws.ReadJSON(&got) != nil {
		return frame{}, false
	}
	if got.Op == wire.OpMessage {
		if got.Message.Offset <= a.last {
			a.t.Errorf("offset %d was pushed after %d", got.Message.Offset, a.last)
		}
		a.last = got.Message.Offset
		a.pushed = append(a.pushed, got.Message.ID)
	}
	return got, true
}

// sendMessage sends a message by HTTP requests to random nodes.
func (a *sessionClient) sendMessage(ctx context.Context) {
	a.sent++
	id := fmt.Sprintf("aaaaaaaa-0000-4000-8000-%012x", a.sent)
	for ctx.Err() == nil {
		got, ok := a.leaseClient.sendRequest("POST", "/v1/mailboxes/"+a.id+"/messages", wire.NewMessage{ID: id, Body: []byte(`"x"`)})
		if ok && got.status/100 != 2 {
			a.t.Errorf("send: %d %s", got.status, got.body)
		}
		if ok {
			a.waiting = append(a.waiting, id)
			return
		}
	}
}

// awaitPushed reads frames until the session has got all messages that wait.
func (a *sessionClient) awaitPushed(within time.Duration) bool {
	for _, id := range a.waiting {
		for !slices.Contains(a.pushed, id) {
			if _, ok := a.readFrame(within); !ok {
				return false
			}
		}
	}
	return true
}

// renewAndAck renews the lease and acknowledges the messages that the session got.
func (a *sessionClient) renewAndAck() bool {
	if _, ok := a.sendFrame("heartbeat", map[string]any{"id": a.id, "epoch": a.epoch, "seq": a.seq + 1}); !ok {
		return false
	}
	a.seq++
	read := slices.Clone(a.pushed)
	if len(read) == 0 {
		return true
	}
	// If the answer is lost, the messages may come again or not.
	a.waiting = slices.DeleteFunc(a.waiting, func(id string) bool { return slices.Contains(read, id) })
	if _, ok := a.sendFrame("ack", map[string]any{"id": a.id, "epoch": a.epoch, "ids": read}); !ok {
		return false
	}
	a.pushed = slices.DeleteFunc(a.pushed, func(id string) bool { return slices.Contains(read, id) })
	return true
}

// finish checks on every node that a session gets the messages that wait, and new ones.
func (a *sessionClient) finish(c *cluster) {
	for _, r := range c.nodes {
		a.closeSession()
		if !a.openSession(r.host) {
			a.t.Errorf("no session on %s", r.name)
			continue
		}
		for range 5 {
			a.sendMessage(c.t.Context())
			if !a.awaitPushed(2*time.Second) || !a.renewAndAck() {
				a.t.Errorf("%s pushed %v, want all of %v", r.name, a.pushed, a.waiting)
				break
			}
		}
	}
	a.closeSession()
	var page wire.MessagesPage
	c.mustRequest(c.awaitLeader(), "GET", "/v1/mailboxes/"+a.id+"/messages?consistency=linearizable", nil, http.StatusOK).decodeInto(c.t, &page)
	if len(page.Messages) > 1 { // one may be left whose sending was not answered when the storm ended
		a.t.Errorf("%d messages are left: %+v", len(page.Messages), page.Messages)
	}
}
