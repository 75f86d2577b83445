package clientsdk

import (
	"fmt"
	"sync"
	"time"
)

// turnInterval is the time between two turns in an outage. It is below any client's own pause, so a
// client that fails for its own reasons cannot take all turns.
const turnInterval = 100 * time.Millisecond

// outages has an *outage for each list of endpoints that does not respond, while a release waits for them.
var outages sync.Map

type outage struct {
	mu       sync.Mutex
	lastTurn time.Time
}

// turns lets the clients of a process take turns at retrying their releases, so that the requests do
// not grow with the number of clients.
type turns struct {
	key       any // in outages
	endpoints int

	outage *outage // the last one that this client has seen
	free   int     // attempts that need no turn
}

func (c *Client) newTurns() *turns {
	t := &turns{key: fmt.Sprint(c.transport.Credentials.Endpoints), endpoints: len(c.transport.Credentials.Endpoints)}
	if c.config.Transport != nil { // equal endpoints may be different clusters
		t.key = c
	}
	return t
}

// take reports whether the client may try again. In each outage it may first try all endpoints: the
// cluster may be back, and another client has only asked a node that is still down.
func (t *turns) take() bool {
	current, _ := outages.LoadOrStore(t.key, new(outage))
	if current != t.outage {
		t.outage, t.free = current.(*outage), t.endpoints
	}
	if t.free > 0 {
		t.free--
		return true
	}

	t.outage.mu.Lock()
	defer t.outage.mu.Unlock()
	if time.Since(t.outage.lastTurn) < turnInterval {
		return false
	}
	t.outage.lastTurn = time.Now()
	return true
}

// endOutage lets all clients try again.
func (t *turns) endOutage() { outages.Delete(t.key) }
