//go:build deploy && linux

package kubernetes_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// release is an installation of the chart, in a namespace of its own that enforces the restricted profile.
type release struct {
	t               *testing.T
	kubelet         *kubelet
	name, namespace string

	// Set by connect.
	service, token string
	client         *clientsdk.Client
}

func newRelease(t *testing.T, k *kubelet, namespace, name string) *release {
	must(t, k.api.call("POST", "/api/v1/namespaces",
		fmt.Sprintf(`{"metadata": {"name": %q, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}`, namespace), nil))
	r := &release{t: t, kubelet: k, name: name, namespace: namespace}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(run("kubectl", "-n", namespace, "get", "events,pods,pvc"))
			for _, s := range r.pods() {
				t.Logf("%s:\n%s", s.pod.Metadata.Name, s.host.LogTail())
			}
		}
	})
	return r
}

// apply installs or upgrades the release with these values, each KEY=VALUE.
func (r *release) apply(values ...string) error {
	values = append(values, image, "clusterDomain="+clusterDomain)
	return r.helm("upgrade", "--install", r.name, chart, "--set", strings.Join(values, ","))
}

func (r *release) helm(args ...string) error {
	_, err := run("helm", append(args, "-n", r.namespace)...)
	return err
}

func (r *release) kubectl(args ...string) string {
	r.t.Helper()
	out, err := run("kubectl", append([]string{"-n", r.namespace, "--request-timeout", timeout.String()}, args...)...)
	must(r.t, err)
	return out
}

func (r *release) pods() []*sandbox { return r.kubelet.running(r.namespace) }

// awaitPods waits until exactly n pods run, all of them ready, and none of them one of the old ones.
func (r *release) awaitPods(n int, old ...*sandbox) (pods []*sandbox) {
	r.t.Helper()
	clustertest.Await(r.t, timeout, func(context.Context) error {
		if pods = r.pods(); len(pods) != n {
			return fmt.Errorf("%d pods run, want %d", len(pods), n)
		}
		for _, s := range pods {
			if !s.ready.Load() || slices.Contains(old, s) {
				return fmt.Errorf("%s is not ready, or not replaced", s.pod.Metadata.Name)
			}
		}
		return nil
	})
	return pods
}

// connect waits for n pods, gets the admin token as the chart's notes say, and makes a client of the service.
func (r *release) connect(n int) []*sandbox {
	r.t.Helper()
	pods := r.awaitPods(n)
	var err error
	r.service = strings.TrimSuffix(pods[0].pod.Metadata.Name, "-0")
	r.token, err = pods[0].exec("", "secret", "show", "admin-token")
	must(r.t, err)
	r.client, err = clientsdk.New(clientsdk.Config{Endpoints: []string{r.service + "." + r.namespace + ".svc." + clusterDomain}, Token: r.token})
	must(r.t, err)
	r.t.Cleanup(func() { r.client.Close() })
	r.awaitVoters(n)
	return pods
}

// rollcall runs a command in a pod as the admin, until it succeeds.
func (r *release) rollcall(s *sandbox, args ...string) (out string) {
	r.t.Helper()
	clustertest.Await(r.t, timeout, func(context.Context) (err error) {
		out, err = s.exec(r.token, append(args, "--token-file", "/dev/stdin")...)
		return err
	})
	return out
}

// awaitVoters waits until the cluster has exactly n live voters, each at its pod's address, and returns its id.
func (r *release) awaitVoters(n int) (id string) {
	r.t.Helper()
	clustertest.Await(r.t, timeout, func(ctx context.Context) error {
		status, err := r.client.Cluster(ctx)
		if err != nil {
			return err
		}
		voters := slices.DeleteFunc(slices.Clone(status.Nodes), func(n wire.Node) bool { return n.Role != "voter" && n.Role != "leader" })
		if len(voters) != n || slices.ContainsFunc(voters, func(n wire.Node) bool { return n.Gossip != "alive" }) {
			return fmt.Errorf("want %d live voters: %+v", n, status.Nodes)
		}
		for _, s := range r.pods() {
			if !slices.ContainsFunc(voters, func(n wire.Node) bool { return n.GossipAddr == s.host.Addr+":7702" }) {
				return fmt.Errorf("no voter announces %s, the address of %s: %+v", s.host.Addr, s.pod.Metadata.Name, voters)
			}
		}
		id = status.ClusterID
		return nil
	})
	return id
}

// startLoad holds a lease, and registers further ones through the service all the time. The function
// that it returns ends the load, and checks that the lease and all acknowledged writes are still there.
func (r *release) startLoad() (check func()) {
	t := r.t
	lease, err := r.client.Register(t.Context(), clientsdk.Registration{ID: "held", TTL: time.Minute})
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	t.Cleanup(writer.Wait)
	epochs := map[string]uint64{lease.ID(): lease.Epoch()}
	writer.Go(func() {
		for i := 0; backoff.Sleep(ctx, 50*time.Millisecond); i++ {
			id := fmt.Sprint("write-", i)
			if grant, err := r.client.Grant(ctx, id, wire.Registration{TTLMS: time.Hour.Milliseconds()}, clientsdk.GrantOptions{}); err == nil {
				epochs[id] = grant.Epoch
			}
		}
	})
	return func() {
		t.Helper()
		stop()
		writer.Wait()
		alive := map[string]uint64{}
		clustertest.Await(t, timeout, func(ctx context.Context) error {
			for l, err := range r.client.AliveAll(ctx, clientsdk.Query{}, clientsdk.Linearizable) {
				if err != nil {
					return err
				}
				alive[l.ID] = l.Epoch
			}
			return nil
		})
		for id, epoch := range epochs {
			if alive[id] != epoch {
				t.Errorf("%s has epoch %d, want %d", id, alive[id], epoch)
			}
		}
		if t.Logf("%d leases were acknowledged", len(epochs)); len(epochs) < 2 {
			t.Error("no write succeeded")
		}
	}
}
