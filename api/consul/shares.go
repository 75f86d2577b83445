package consul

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
