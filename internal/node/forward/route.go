package forward

import (
	"cmp"
	"sync"

	"github.com/rollcall/rollcall/internal/collector"
)

// Route sets the sink of this node's collector: its own log while it serves as leader,
// else the newest link to a leader.
type Route struct {
	collector *collector.Collector

	mu   sync.Mutex
	own  collector.Sink // nil while this node does not serve
	link collector.Sink // to the leader; nil while there is no link
}

// NewRoute returns a Route without a sink.
func NewRoute(c *collector.Collector) *Route { return &Route{collector: c} }

// UseOwnLog sends batches to this node's own log.
func (r *Route) UseOwnLog(own collector.Sink) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.own = own
	r.collector.Attach(own, true)
}

// useLink sends batches over a link to a leader. While this node still serves, the link
// is only noted: it leads to the next leader, and this node will soon stop serving.
func (r *Route) useLink(link collector.Sink) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.link = link
	if r.own == nil {
		r.collector.Attach(link, false)
	}
}

// DropSink takes a sink out of use. Further batches go over the link, or wait if there is
// none.
func (r *Route) DropSink(sink collector.Sink) {
	r.mu.Lock()
	defer r.mu.Unlock()
	used := cmp.Or(r.own, r.link)
	if sink == r.own {
		r.own = nil
	}
	if sink == r.link {
		r.link = nil
	}
	if sink == used {
		r.collector.Attach(r.link, false)
	}
}
