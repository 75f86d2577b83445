package clientsdk

import (
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// This file decides how often an inbox with Config.LowTraffic asks for mail.

// idleWait returns how long an inbox without mail waits before its next request.
func (b *inbox) idleWait() time.Duration {
	if !b.followsTTL {
		return b.config.Wait
	}

	wait := max(b.lease.TTL()/2, b.config.Wait)
	return min(wait, wire.MaxWait)
}

// pollWait returns how long a request may wait for messages. A client with a session polls only until it
// has a link again. A long wait at a frozen node would hold up the pushes of that link.
func (b *inbox) pollWait() time.Duration {
	if b.client.session != nil {
		return b.config.Wait
	}
	return b.idleWait()
}

// maySkipCheck reports whether an inbox that has waited for a push in vain can do without a request,
// which would need a connection of its own. If a push is lost, the next heartbeat reports pending mail.
func (b *inbox) maySkipCheck() bool {
	return b.client.config.LowTraffic && b.knowsEnd() && b.lease.pendingMail() == 0
}
