package api

import (
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/conns"
)

// A client of HTTP/2 can leave a small response unread on each stream, where it keeps a goroutine
// and buffers after its handler has returned. Following every stream would slow down heartbeats,
// so a random one stands for streamSample of them.
const (
	streamSample = 16
	streamStall  = 500 * time.Millisecond // from when a stream counts
)

// countStalledStream counts the stream of a finished handler against its address for as long as
// the response is unread. Beyond the budget it closes the connection, since a refusal would not be
// read either. Its goroutine ends with the stream, at the write timeout at the latest.
func (s *Server) countStalledStream(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor != 2 || rand.N(streamSample) != 0 {
		return
	}
	stream, ok := w.(interface{ CloseNotify() <-chan bool }) // the request's context ends too early
	_, isHTTP1 := w.(http.Hijacker)                          // the HTTP/1 server passes the HTTP/2 preface on as a request
	if !ok || isHTTP1 {
		return
	}
	closed, conn := stream.CloseNotify(), conns.Beneath(r)
	hold := s.service.Budgets.Streams.For(budget.Caller{Address: access.ClientAddress(r.RemoteAddr)})
	go func() {
		select {
		case <-closed:
			return
		case <-time.After(streamStall):
		}
		if !hold.TrySettle(streamSample*budget.Stream) && conn != nil {
			conns.Abort(conn)
		}
		<-closed
		hold.Release()
	}()
}
