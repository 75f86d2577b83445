package rollcalltest_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const hostKey = "rollcall_host"

func metaOf(t *testing.T, c *clientsdk.Client, id string) map[string]string {
	t.Helper()
	lease, err := c.Lease(t.Context(), id, clientsdk.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	return lease.Meta
}

func fullMeta() map[string]string {
	meta := map[string]string{}
	for i := range wire.MaxMetaPairs {
		meta[fmt.Sprint("key", i)] = "value"
	}
	return meta
}

func TestTheHostSurvivesUpdatesAndEpochs(t *testing.T) {
	host, _ := os.Hostname()
	for name, c := range map[string]struct {
		patch wire.Patch
		want  map[string]string
	}{
		"replaced": {wire.Patch{Meta: &map[string]string{"a": "b"}}, map[string]string{"a": "b", hostKey: host}},
		"renamed":  {wire.Patch{Meta: &map[string]string{hostKey: "rack-7"}}, map[string]string{hostKey: "rack-7"}},
		"filled":   {wire.Patch{Meta: new(fullMeta())}, fullMeta()},
		"merged":   {clientsdk.MergeMeta(map[string]string{"a": "b"}), map[string]string{"a": "b", hostKey: host}},
		"removed":  {clientsdk.MergeMeta(nil, hostKey), nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := rollcalltest.New(t)
			client := s.Client(clientsdk.Config{Session: true}) // it learns of the expiry at once
			lease, err := client.Register(t.Context(), clientsdk.Registration{ID: "worker"})
			if err != nil {
				t.Fatal(err)
			}

			if _, err := lease.Update(t.Context(), c.patch); err != nil {
				t.Fatal(err)
			}
			if got := metaOf(t, client, "worker"); !maps.Equal(got, c.want) {
				t.Errorf("after the update: got %v, want %v", got, c.want)
			}

			first := lease.Epoch()
			s.Expire("worker")
			testenv.Eventually(t, time.Minute, "the next epoch", func() bool { return lease.Epoch() > first })
			if got := metaOf(t, client, "worker"); !maps.Equal(got, c.want) {
				t.Errorf("in the next epoch: got %v, want %v", got, c.want)
			}
		})
	}
}

func TestJobsNameTheHostAndContendersDoNot(t *testing.T) {
	host, _ := os.Hostname()
	c, ctx := rollcalltest.New(t).Client(), t.Context()

	_, pingErr := c.Ping(ctx, "pinged", clientsdk.PingOptions{})
	_, runErr := c.ReportRun(ctx, "run", clientsdk.PingOptions{}, wire.RunReport{})
	_, fillErr := c.Ping(ctx, "full", clientsdk.PingOptions{Meta: fullMeta()})
	_, fullErr := c.Ping(ctx, "full", clientsdk.PingOptions{})
	if err := errors.Join(pingErr, runErr, fillErr, fullErr); err != nil {
		t.Fatal(err)
	}

	for id, want := range map[string]string{"pinged": host, "run": host, "full": "", mustAcquire(t, c).ID(): ""} {
		if got := metaOf(t, c, id)[hostKey]; got != want {
			t.Errorf("%s: got the host %q, want %q", id, got, want)
		}
	}
}
