package consul

import (
	"cmp"
	"errors"
	"net/http"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
)

// refusalRecorder is an Access that counts refusals.
type refusalRecorder interface {
	RecordRefusal(r *http.Request, err error)
}

var _ refusalRecorder = (*api.Server)(nil)

// refusalCodes has the problem code for the status of a refusal. All others are invalid requests.
var refusalCodes = map[int]wire.Code{
	http.StatusNotFound:              wire.CodeNotFound,
	http.StatusMethodNotAllowed:      wire.CodeMethodNotAllowed,
	http.StatusRequestEntityTooLarge: wire.CodeTooLarge,
	http.StatusTooManyRequests:       wire.CodeQuotaExceeded,
}

// recordRefusal counts a failed request among those of the node's own API.
func (s *Server) recordRefusal(r *http.Request, err error) {
	recorder, ok := s.cfg.Access.(refusalRecorder)
	if !ok {
		return
	}
	if own, ok := errors.AsType[*refusal](err); ok {
		err = wire.NewProblem(cmp.Or(refusalCodes[own.status], wire.CodeInvalidRequest), own.text)
	} else if errors.Is(err, errConflict) {
		err = api.ErrOverloaded
	}
	recorder.RecordRefusal(r, err)
}
