//go:build deploy && linux

package conformance_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// TestInstanceBesideANodeSaysWhereItRuns has a node of its own, since the others advertise loopback.
func TestInstanceBesideANodeSaysWhereItRuns(t *testing.T) {
	clients := findClients(t)
	cluster, address := clustertest.NewAdvertising(t, rollcall)
	clustertest.Await(t, timeout, cluster.Start().WaitReady)

	reader, err := clientsdk.New(clientsdk.Config{Endpoints: cluster.Endpoints()})
	must(t, err)
	defer reader.Close()

	host, err := os.Hostname()
	must(t, err)
	wantMeta := map[string]string{"zone": "a", hostname.MetaKey: host}

	for _, c := range clients {
		t.Run(c.name, func(t *testing.T) {
			cmd := localcluster.Command(c.command[0], slices.Concat(c.command[1:], []string{"port", c.name})...)
			cmd.Env = append(cmd.Env, "ROLLCALL_ADDR="+cluster.Endpoints()[0], "DRIVER_FROM_ENV=1", "DRIVER_LINGER=1")
			driver := clustertest.StartProcess(t, c.name, cmd)

			var lease *wire.Lease
			clustertest.Await(t, timeout, func(ctx context.Context) (err error) {
				lease, err = reader.Lease(ctx, c.name)
				if err == nil && lease.Meta["zone"] == "" {
					return errors.New("the driver has not replaced its meta")
				}
				return err
			}, driver)

			if lease.Address != address {
				t.Errorf("address: got %q, want %q", lease.Address, address)
			}
			if !maps.Equal(lease.Meta, wantMeta) {
				t.Errorf("meta: got %v, want %v", lease.Meta, wantMeta)
			}
		})
	}
}
