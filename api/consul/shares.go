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
func (f *frontend) holdShare(r *request, name string, size int) (err error) {
	if limiter, ok := f.cfg.Access.(shareLimiter); ok && r.releaseShare == nil {
		r.releaseShare, err = limiter.AcquireShare(r.tokenID, name, size)
	}
	return err
}

func (r *request) dropShare() {
	if r.releaseShare != nil {
		r.releaseShare()
	}
}

// responseLimiter is an Access that has budgets for responses, as *api.Server does.
type responseLimiter interface {
	ResponseBudgets(r *http.Request, tokenID string) (budget.Set, budget.Caller)
}

// budgetsOf returns the budgets and the caller of an authorized request. An agent has its own budgets.
func (f *frontend) budgetsOf(r *request) (budget.Set, budget.Caller) {
	if limiter, ok := f.cfg.Access.(responseLimiter); ok {
		return limiter.ResponseBudgets(r.Request, r.tokenID)
	}
	return f.budgets, budget.Caller{Address: access.ClientAddress(r.RemoteAddr)}
}

// holdOf returns the hold for the response to an authorized request.
func (f *frontend) holdOf(r *request) *budget.Hold {
	if r.hold.IsEmpty() {
		budgets, who := f.budgetsOf(r)
		r.hold = budgets.Lists.For(who)
	}
	return &r.hold
}

// countAnswer charges a response to the caller. Its body counts once for all requests that share it,
// and each HTTP/2 stream counts on its own.
func (f *frontend) countAnswer(r *request, a *answer) error {
	if len(a.body) <= budget.Small {
		r.hold.Release() // it may have a reservation
		return nil
	}
	if err := f.holdOf(r).Settle(r.Context(), len(a.body), a); err != nil || r.ProtoMajor != 2 {
		return err
	}
	budgets, who := f.budgetsOf(r)
	r.stream = budgets.Streams.For(who)
	return r.stream.Settle(r.Context(), budget.Stream, nil)
}
