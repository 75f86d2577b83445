package exchange

import (
	"errors"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/api/internal/ops"
)

func TestHeartbeatsHaveCapacityThatOtherBodiesCannotTake(t *testing.T) {
	s, err := ops.New(ops.Config{Node: backendtest.New(0)})
	if err != nil {
		t.Fatal(err)
	}
	bodies, body := NewBodies(s.Limits, s.Shares), strings.Repeat("x", 1<<20-1)
	var open []*Request
	read := func(renews bool) error {
		r := NewRequest(s, httptest.NewRecorder(), httptest.NewRequest("POST", "/", strings.NewReader(body)))
		open = append(open, r)
		return r.ReadBody(bodies, renews, 0)
	}
	for range s.Limits.WriteBytes() >> 20 {
		if err := read(false); err != nil {
			t.Fatal(err)
		}
	}
	if other, heartbeat := read(false), read(true); !errors.Is(other, backend.ErrOverloaded) || heartbeat != nil {
		t.Errorf("at the limit: another body gets %v, a heartbeat %v", other, heartbeat)
	}
	for _, r := range open {
		r.Release()
	}
	if bodies.held != 0 || bodies.others != 0 {
		t.Errorf("%d bytes are still reserved", bodies.held)
	}
}
