package exchange

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/internal/memory"
)

func TestHeartbeatsHaveCapacityThatOtherBodiesCannotTake(t *testing.T) {
	for limit, wantMiB := range map[memory.Limit]int{0: 16, 2 << 30: 8, 1 << 30: 4, 64 << 20: 4} {
		t.Run(fmt.Sprint(limit), func(t *testing.T) { checkCapacityOfBodies(t, limit, wantMiB) })
	}
}

// checkCapacityOfBodies checks that a node takes wantMiB of other bodies, and then only heartbeats.
func checkCapacityOfBodies(t *testing.T, limit memory.Limit, wantMiB int) {
	s, err := ops.New(ops.Config{Node: backendtest.New(0), Limits: backend.Limits{Memory: limit}})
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
	for range wantMiB {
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
