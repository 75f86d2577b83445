package outbox

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// limitedNode asks every request to come again in 40 s.
type limitedNode struct{}

func (limitedNode) RoundTrip(*http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", wire.TypeProblem)
	w.Header().Set("Retry-After", "40")
	w.WriteHeader(http.StatusTooManyRequests)
	err := json.NewEncoder(w).Encode(wire.NewProblem(wire.CodeRateLimited, "as the test says"))
	return w.Result(), err
}

func TestTheOutboxWaitsForRetryAfter(t *testing.T) {
	client, err := clientsdk.New(clientsdk.Config{Transport: limitedNode{}, Retry: clientsdk.Retry{Tries: 1}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_, limited := client.Send(t.Context(), "a", clientsdk.Message{})
	run(t, Config{MaxTries: 1}, func(t *testing.T, o *Outbox, c *cluster) {
		c.say(always(limited))
		put(t, o, "a", 1)
		if pass(39 * time.Second); c.tried() != 1 {
			t.Errorf("%d tries", c.tried())
		}
		c.say(nil)
		pass(time.Second)
		want(t, c.arrived(), "a 1")
	})
}
