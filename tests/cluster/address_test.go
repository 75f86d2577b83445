package cluster_test

import (
	"context"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

func TestCommandsBesideANodePublishItsAddress(t *testing.T) {
	self, err := os.Executable()
	must(t, err)
	cluster, host := clustertest.NewAdvertising(t, self)
	clustertest.Await(t, timeout, cluster.Start().WaitReady)
	client := connect(t, cluster.Endpoints()...)

	rollcall := func(args ...string) *exec.Cmd {
		cmd := localcluster.Command(self, args...)
		cmd.Env = append(cmd.Env, "ROLLCALL_ADDR="+cluster.Addrs()[0])
		return cmd
	}

	for _, tc := range []struct{ name, address, want string }{
		{"port", ":8081", host},
		{"all-interfaces", "0.0.0.0:8081", host},
		{"loopback", "127.0.0.1:8081", "127.0.0.1"},
	} {
		clustertest.Output(t, rollcall("register", "register-"+tc.name, "--address", tc.address, "--ttl", "10m"))

		run := rollcall("run", "--id", "run-"+tc.name, "--address", tc.address, "--", self, "idle")
		input, err := run.StdinPipe()
		must(t, err)
		running := clustertest.StartProcess(t, "run-"+tc.name, run)

		for _, id := range []string{"register-" + tc.name, "run-" + tc.name} {
			var lease *wire.Lease
			clustertest.Await(t, timeout, func(ctx context.Context) (err error) {
				lease, err = client.Lease(ctx, id)
				return err
			}, running)

			if lease.Address != tc.want || lease.Port != 8081 {
				t.Errorf("%s: got %q and port %d, want %q and 8081", id, lease.Address, lease.Port, tc.want)
			}
		}
		input.Close()
	}
}

func TestConsulServiceBesideANodeHasItsAddress(t *testing.T) {
	self, err := os.Executable()
	must(t, err)
	consul := localcluster.Loopback(clustertest.Port(t))
	cluster, host := clustertest.NewAdvertising(t, self, "--consul-addr", consul)
	clustertest.Await(t, timeout, cluster.Start().WaitReady)

	url := "http://" + consul + "/v1/agent/service/register"
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url, strings.NewReader(`{"Name":"web","Port":8081}`))
	must(t, err)
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	response.Body.Close()

	lease, err := connect(t, cluster.Endpoints()...).Lease(t.Context(), "web")
	must(t, err)
	if lease.Address != host {
		t.Errorf("got the address %q, want %q", lease.Address, host)
	}
}
