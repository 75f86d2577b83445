package rollcalltest_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// olderNode makes a node refuse the field continues, as those up to 21cc0280 do.
type olderNode struct{ next http.RoundTripper }

func (o olderNode) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		body, _ := io.ReadAll(r.Body)
		body = bytes.ReplaceAll(body, []byte(`"continues":`), []byte(`"continues":-`))
		r = r.Clone(r.Context())
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	}
	return o.next.RoundTrip(r)
}

func TestAnOperatorsDrainOutlastsAnExpiry(t *testing.T) {
	for name, c := range map[string]struct {
		config clientsdk.Config
		want   string
	}{
		"HTTP":       {want: "draining"},
		"session":    {clientsdk.Config{Session: true}, "draining"},
		"older node": {clientsdk.Config{WrapTransport: func(next http.RoundTripper) http.RoundTripper { return olderNode{next} }}, "alive"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := rollcalltest.New(t)
			operator := server.Client()
			lease, err := server.Client(c.config).Register(t.Context(), clientsdk.Registration{ID: "gateway", TTL: 3 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			child, err := lease.AddChild(t.Context(), clientsdk.ChildRegistration{ID: "sensor"})
			if err != nil {
				t.Fatal(err)
			}
			epochs := map[string]uint64{"gateway": lease.Epoch(), "sensor": child.Epoch()}
			for id, epoch := range epochs {
				if _, err := operator.Drain(t.Context(), id, epoch); err != nil {
					t.Fatal(err)
				}
			}
			server.Expire("gateway")
			for id, epoch := range epochs {
				testenv.Retry(t, time.Minute, func() error {
					l, err := operator.Lease(t.Context(), id)
					if err == nil && (l.Epoch == epoch || l.State != c.want) {
						err = fmt.Errorf("%s is %s, want %s under a new epoch", id, l.State, c.want)
					}
					return err
				})
			}
		})
	}
}
