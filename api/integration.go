package api

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"
)

// maxDiscoveryStaleness is how old a replica may be that reports a service as empty. It is
// longer than a failover takes.
const maxDiscoveryStaleness = quietStalenessMS * time.Millisecond

// CheckDiscovery returns an error that wraps ErrTooStale if an integration must refuse an
// answer from the local replica. empty is true if the answer says that nobody is alive.
// Take the Status before the view of the replica.
//
// A node that has never caught up refuses every answer. A node that has not caught up since
// its start, or not for maxDiscoveryStaleness, refuses only empty answers.
func (s Status) CheckDiscovery(empty bool) error {
	switch {
	case s.NeverCaughtUp, empty && !s.StalenessKnown:
		return errNeverCaughtUp
	case empty && s.Staleness > maxDiscoveryStaleness:
		return fmt.Errorf("%w: no leader has confirmed this node's view for %v, so it may lack instances; ask another",
			ErrTooStale, s.Staleness.Round(time.Second))
	}
	return nil
}

// IntegrationListener is ListenerWith for another HTTP port of the node, which an
// IntegrationServer serves. It has the same TLS and the same limits on stalled connections,
// but no loop answers heartbeats on it, and its refusals are plain text.
func (s *Server) IntegrationListener(l net.Listener, c ListenerConfig) net.Listener {
	own := s.newListener(l, c)
	own.integration = true
	return own
}

// IntegrationServer returns a server with the time-outs of HTTPServer; a handler that waits
// moves its deadlines with an http.ResponseController. A request with a foreign Host or
// Origin gets 403 in plain text and does not reach h.
func (s *Server) IntegrationServer(h http.Handler) *http.Server {
	return s.newHTTPServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header()["X-Content-Type-Options"] = noSniff
		if p := s.gate.refuse(r); p != nil {
			http.Error(w, p.Detail, p.Status)
			return
		}
		h.ServeHTTP(w, r)
	}))
}

// AuthorizeRequest is Authorize for a request to an IntegrationServer. It also refuses a
// token in the URL, and lists a client without TLS as unsecured. While tokens are optional,
// a token that is not rollcall's counts as none.
func (s *Server) AuthorizeRequest(ctx context.Context, r *http.Request, token, permission, ns, id string) (tokenID string, err error) {
	if p := s.refuseTokenInURL(r); p != nil {
		return "", p
	}
	token, _ = s.bearerToken("Bearer " + token)
	who := caller{address: clientAddress(r.RemoteAddr), plainText: !isEncrypted(r)}
	who, err = s.authorizeToken(ctx, who, token, permission, ns, id)
	if err == nil && r.Method == http.MethodGet && r.Context().Done() != nil && (s.isUnsecured(who) || who.hasOldPin()) {
		s.noteStream(who, 1) // a blocking query may outlast unsecuredAge
		context.AfterFunc(r.Context(), func() { s.noteStream(who, -1) })
	}
	return who.tokenID(), err
}

// AuditRequest writes to the audit log that a request which AuthorizeRequest admitted has
// ended or drained a lease, unless the lease is known to be the caller's own. err is the
// result of the action, and attrs are pairs of keys and values.
func (s *Server) AuditRequest(r *http.Request, token, action, ns, id string, err error, attrs ...any) {
	who := caller{address: clientAddress(r.RemoteAddr)}
	if s.access.Mode != AccessOpen {
		token, _ = s.bearerToken("Bearer " + token)
		who.token, _ = s.findToken(token)
	}
	s.auditLease(who, action, ns, id, 0, err, attrs...)
}

// closingText returns a whole answer 400 in plain text, after which the connection is closed.
func closingText(text string) []byte {
	return []byte(unreadBegin + "400 Bad Request" + unreadHeaders + text + "\n")
}
