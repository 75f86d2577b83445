package clientsdk

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// refuser stands in front of the model cluster, and refuses requests with the code that it was given last.
type refuser struct {
	cluster *cluster
	code    atomic.Value // wire.Code; "" lets requests pass
}

func (r *refuser) RoundTrip(req *http.Request) (*http.Response, error) {
	if code, _ := r.code.Load().(wire.Code); code != "" && req.Method != http.MethodHead {
		return problem(code.Status(), code).response(req, "n1"), nil
	}
	return r.cluster.RoundTrip(req)
}

func TestDenialOutranksLaterTroubleOfANode(t *testing.T) {
	for name, test := range map[string]struct {
		codes []wire.Code
		want  wire.Code
	}{
		"denied":         {[]wire.Code{wire.CodeUnauthenticated, wire.CodeTooStale}, wire.CodeUnauthenticated},
		"accepted again": {[]wire.Code{wire.CodeUnauthenticated, "", wire.CodeTooStale}, wire.CodeTooStale},
	} {
		bubble(t, func(t *testing.T, b *bench) {
			var log syncBuffer
			r := &refuser{cluster: b.cluster}
			c := openClient(t, Config{Endpoints: endpoints, Transport: r, Logger: slog.New(slog.NewTextHandler(&log, nil))})
			c.clock, c.transport.Clock, b.client = b.client.clock, b.client.clock, c
			l := b.register(t, nil)

			for _, code := range test.codes {
				r.code.Store(code)
				pass(testTTL)
			}
			if err := l.currentStatus().Err; transport.CodeOf(err) != test.want {
				t.Errorf("%s: the status has %v", name, err)
			}

			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, _ = l.Leave(ctx)
			_ = c.Close()
			if _, why, _ := strings.Cut(log.String(), "was not released"); !strings.Contains(why, string(test.want)) {
				t.Errorf("%s: the log has %s", name, log.String())
			}
		})
	}
}
