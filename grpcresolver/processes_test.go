package grpcresolver

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// retry polls often, because tests compare the waits with the times that the manual promises.
var retry = testenv.Poller{Interval: 2 * time.Millisecond}.Retry

func newCluster(t *testing.T, binary string) *clustertest.Cluster {
	return clustertest.New(t, localcluster.Config{Binary: binary, Size: 3})
}

// awaitLeader returns the leader.
func awaitLeader(t *testing.T, c *clustertest.Cluster, client *clientsdk.Client) (leader *localcluster.Node) {
	retry(t, time.Minute, func() error {
		var origin clientsdk.Origin
		if _, err := admin.New(client).Services(t.Context(), clientsdk.Linearizable, clientsdk.From(&origin)); err != nil {
			return err
		}
		for _, leader = range c.Nodes {
			if leader.ID == origin.Leader {
				return nil
			}
		}
		return fmt.Errorf("unknown leader %q", origin.Leader)
	})
	return leader
}
