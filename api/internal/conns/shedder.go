package conns

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/wire"
)

const (
	// shedAfter is the staleness from which a node sheds connections. An ordinary election ends sooner.
	shedAfter = 2 * time.Second

	// A node cannot tell whether it is cut off or the quorum is lost. In the latter case shedding
	// helps nobody and costs a handshake for each refusal, so it has a budget.
	shedBurst     = 1000
	shedPerSecond = 10
)

// Shedder closes the connections of a node that has lost contact with the leader. A TCP load balancer
// that removes the node leaves them open, so their clients would never reach another node.
type Shedder struct {
	ownAddr string // a client that has dialed this address would reconnect to the same node
	status  func() backend.Status
	budget  *rate.Limiter
}

// NewShedder returns a Shedder for one port of the node with this status. ownAddr is the port's
// advertised address, if it has one.
func NewShedder(ownAddr string, status func() backend.Status) *Shedder {
	return &Shedder{ownAddr: ownAddr, status: status, budget: rate.NewLimiter(shedPerSecond, shedBurst)}
}

// Sheds reports whether a refusal with this code closes the connection of a request with this Host.
// Call it once for each response.
func (s *Shedder) Sheds(code wire.Code, host string) bool {
	if code != wire.CodeNoLeader && code != wire.CodeTooStale || host == s.ownAddr {
		return false
	}

	status := s.status()
	return (!status.StalenessKnown || status.Staleness > shedAfter) && s.budget.Allow()
}
