package rollcalltest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestAnOperatorsDrainOutlastsAnExpiry(t *testing.T) {
	for name, config := range map[string]clientsdk.Config{"HTTP": {}, "session": {Session: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := rollcalltest.New(t)
			operator := server.Client()
			lease, err := server.Client(config).Register(t.Context(), clientsdk.Registration{ID: "gateway", TTL: 3 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			child, err := lease.AddChild(t.Context(), clientsdk.ChildRegistration{ID: "sensor"})
			if err != nil {
				t.Fatal(err)
			}
			epochs := map[string]uint64{"gateway": lease.Epoch(), "sensor": child.Epoch()}
			for id, epoch := range epochs {
				if _, err := admin.New(operator).Drain(t.Context(), id, epoch); err != nil {
					t.Fatal(err)
				}
			}
			server.Expire("gateway")
			for id, epoch := range epochs {
				testenv.Retry(t, time.Minute, func() error {
					l, err := operator.Lease(t.Context(), id)
					if err == nil && (l.Epoch == epoch || l.State != "draining") {
						err = fmt.Errorf("%s is %s, want draining under a new epoch", id, l.State)
					}
					return err
				})
			}
		})
	}
}
