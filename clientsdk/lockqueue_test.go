package clientsdk

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestLockExplainsANodeWithoutLocks(t *testing.T) {
	for name, c := range map[string]struct {
		detail  string
		subcode wire.Subcode
		tooOld  bool
	}{
		"older node":    {detail: `"lock" is not a field of this body`, tooOld: true},
		"reworded":      {detail: "other words", subcode: wire.SubcodeUnknownField, tooOld: true},
		"other problem": {detail: "lock: want a string"},
	} {
		t.Run(name, func(t *testing.T) {
			refusal := wire.NewProblem(wire.CodeInvalidRequest, c.detail)
			refusal.Field = "lock"
			refusal.Subcode = c.subcode

			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", wire.TypeProblem)
				w.WriteHeader(refusal.Status)
				_ = json.NewEncoder(w).Encode(refusal)
			}))
			defer node.Close()

			client, err := New(Config{Endpoints: []string{node.URL}})
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()

			_, err = client.Acquire(t.Context(), "a")
			if !IsInvalid(err) || strings.Contains(err.Error(), "a release without locks") != c.tooOld {
				t.Errorf("got %v, want an invalid request that advises an upgrade: %v", err, c.tooOld)
			}
		})
	}
}
