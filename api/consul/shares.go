package consul

import (
	"net/http"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/budget"
)

// shareLimiter is an Access that limits how much of a pool each tenant holds, as *api.Server does.
type shareLimiter interface {
	AcquireShare(tokenID, name string, size int) (release func(), err error)
}

// holdShare counts an authorized request against its tenant's share of a pool, until the
// request ends. A request is counted once.
func (s *Server) holdShare(r *request, name string, size int) (err error) {
	if limiter, ok := s.cfg.Access.(shareLimiter); ok && r.releaseShare == nil {
		r.releaseShare, err = limiter.AcquireShare(r.tokenID, name, size)
	}
	return err
}

func (r *request) dropShare() {
	if r.releaseShare != nil {
		r.releaseShare()
	}
}

// responseLimiter is an Access that has a budget for responses, as *api.Server does.
type responseLimiter interface {
	HoldResponse(r *http.Request, tokenID string) budget.Hold
}

// holdOf returns the hold for the response to an authorized request. An agent has its own budget.
func (s *Server) holdOf(r *request) *budget.Hold {
	if !r.hold.IsEmpty() {
		return &r.hold
	}
	if limiter, ok := s.cfg.Access.(responseLimiter); ok {
		r.hold = limiter.HoldResponse(r.Request, r.tokenID)
	} else {
		r.hold = s.responses.For(budget.Caller{Address: access.ClientAddress(r.RemoteAddr)})
	}
	return &r.hold
}
