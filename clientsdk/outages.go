package clientsdk

import (
	"fmt"
	"sync"
	"time"
)

// outages lets the clients of a process take turns at retrying their releases, so that a program with
// a client per request sends no more than one with a shared client. It has the time.Time of the last
// attempt for each list of endpoints that does not respond, while a release waits for them.
var outages sync.Map

// outageKey names the client's cluster. With Config.Transport, equal endpoints may be different clusters.
func (c *Client) outageKey() any {
	if c.config.Transport != nil {
		return c
	}
	return fmt.Sprint(c.credentials.endpoints)
}

// noteOutage records the result of an attempt. An error that concerns only this client holds no other back.
func noteOutage(key any, err error) {
	if err != nil && (CodeOf(err) == "" || IsNoLeader(err)) {
		outages.LoadOrStore(key, time.Now())
	} else {
		outages.Delete(key)
	}
}

// takeTurn reports whether the caller may try again, because no client has tried within its pause.
func takeTurn(key any, pause time.Duration) bool {
	last, ok := outages.Load(key)
	return !ok || time.Since(last.(time.Time)) >= pause && outages.CompareAndSwap(key, last, time.Now())
}
