package transport

import (
	"net"
	"time"
)

// upkeep has the timers that cause traffic while a client has no work.
type upkeep struct {
	keepAlive   net.KeepAliveConfig
	idleTimeout time.Duration // closes a connection that carries no request
	checkRetry  Retry         // how often a node that has failed is checked
}

var defaultUpkeep = upkeep{
	keepAlive:   net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 15 * time.Second, Count: 4},
	idleTimeout: idleTimeout,
	checkRetry:  Retry{Base: 250 * time.Millisecond, Max: CheckEvery},
}

var lowTrafficUpkeep = upkeep{
	// Two probes fit into the minute after which a NAT may forget the connection.
	keepAlive: net.KeepAliveConfig{Enable: true, Idle: 45 * time.Second, Interval: 10 * time.Second, Count: 4},

	// A node closes an idle connection after two minutes. Up to a TTL of five minutes, the next
	// heartbeat comes sooner, and needs no TLS handshake.
	idleTimeout: 110 * time.Second,

	checkRetry: Retry{Base: 250 * time.Millisecond, Max: 4 * time.Minute},
}

func chooseUpkeep(lowTraffic bool) upkeep {
	if lowTraffic {
		return lowTrafficUpkeep
	}
	return defaultUpkeep
}
