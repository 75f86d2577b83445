//go:build deploy && linux

package kubernetes_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/internal/secret"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/lab"
)

func TestChartInKubernetes(t *testing.T) {
	must(t, unix.Mount("tmpfs", labDir, "tmpfs", 0, ""))
	t.Setenv("NO_PROXY", "*")
	unix.Umask(0o022)
	network, err := lab.Open(maxPods, labDir)
	must(t, err)
	t.Cleanup(network.Close)
	// The lab's control group has the CPU weight of one process, and about fifteen nodes run in it. One of these files exists.
	_ = os.WriteFile(filepath.Join("/sys/fs/cgroup/cpu", filepath.Base(labDir), "cpu.shares"), []byte("15360"), 0)
	_ = os.WriteFile(filepath.Join("/sys/fs/cgroup", filepath.Base(labDir), "cpu.weight"), []byte("1500"), 0)
	api := startControlPlane(t)
	startDNS(t, api)
	k := startKubelet(t, api, network.Hosts)

	// The scenarios mostly wait, so all run at once, whatever -parallel says.
	var scenarios sync.WaitGroup
	for name, scenario := range map[string]func(*testing.T, *kubelet){
		"roll": testRoll, "scale": testScale, "reinstall": testReinstall, "backups": testBackups,
		"additions": testAdditions, "few machines": testFewMachines,
	} {
		scenarios.Go(func() { t.Run(name, func(t *testing.T) { scenario(t, k) }) })
	}
	scenarios.Wait()
	t.Run("drain", func(t *testing.T) { testDrain(t, k) }) // alone, because it cordons a machine
}

// testRoll installs the defaults and upgrades them under load.
func testRoll(t *testing.T, k *kubelet) {
	r := newRelease(t, k, "roll", "rollcall")
	must(t, r.apply())
	pods := r.connect(3)
	placed := map[string]bool{}
	for _, s := range pods {
		placed[s.pod.Spec.NodeName] = true
	}
	if len(placed) != machines {
		t.Errorf("the pods run on %v, want a machine for each", placed)
	}
	if info, err := os.Stat(filepath.Join(pods[0].root(), "secret/cluster.secret")); err != nil || info.Mode() != 0o440 {
		t.Errorf("the secret file is %+v (%v), want mode 0440", info, err)
	}
	_, err := pods[0].exec("", "alive", "--addr", "http://localhost:7700")
	wantRefusal(t, err, "HTTPS")
	for _, host := range []string{"localhost", "rollcall", "rollcall.roll", "rollcall.roll.svc", "rollcall-nodes", "rollcall-1.rollcall-nodes.roll"} {
		r.rollcall(pods[0], "cluster", "status", "--addr", "https://"+host+":7700")
	}

	check := r.startLoad()
	must(t, r.helm("upgrade", r.name, chart, "--reuse-values", "--set-json",
		`settings.event-max=1000000,settings.protection=[{"service": "web", "threshold": 0.3}]`))
	pods = r.awaitPods(3, pods...)
	settings, err := pods[0].exec("", "server", "--check-config")
	if must(t, err); !regexp.MustCompile(`event-max\W+1000000\s`).MatchString(settings) || !strings.Contains(settings, "web") {
		t.Errorf("the new settings are missing:\n%s", settings)
	}

	evict := func(name, options string) error {
		return k.api.call("POST", inNamespace(r.namespace, "pods/"+name+"/eviction"+options),
			fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, name), nil)
	}
	// The quota keeps the evicted pod from returning.
	must(t, k.api.call("POST", inNamespace(r.namespace, "resourcequotas"), `{"metadata": {"name": "no-pods"}, "spec": {"hard": {"pods": "0"}}}`, nil))
	must(t, k.api.call("PATCH", inNamespace(r.namespace, "resourcequotas/no-pods/status"), `{"status": {"hard": {"pods": "0"}, "used": {"pods": "0"}}}`, nil))
	clustertest.Await(t, timeout, func(context.Context) error { return evict("rollcall-2", "") })
	wantRefusal(t, evict("rollcall-1", "?dryRun=All"), "disruption budget")
	must(t, k.api.call("DELETE", inNamespace(r.namespace, "resourcequotas/no-pods"), "", nil))
	r.awaitPods(3, pods[2])
	r.awaitVoters(3)
	check()
	r.rollcall(pods[0], "doctor")
}

// testScale grows and shrinks a cluster under load.
func testScale(t *testing.T, k *kubelet) {
	r := newRelease(t, k, "scale", "rollcall")
	must(t, r.apply("replicas=1"))
	pods := r.connect(1)
	check := r.startLoad()
	wantRefusal(t, r.apply("replicas=5"), "grow to 3 replicas first")
	must(t, r.apply("replicas=3"))
	first := r.awaitPods(3, pods...)
	must(t, r.apply("replicas=5"))
	pods = r.awaitPods(5, first...) // five nodes may share machines, so the pods change
	first = pods[:3]
	r.awaitVoters(5)

	wantRefusal(t, r.apply("replicas=3"), "cannot lower replicas")
	clustertest.Await(t, timeout, func(ctx context.Context) (err error) {
		for _, s := range pods[3:] {
			if removal := r.client.RemoveNode(ctx, s.pod.Metadata.Name); s.ready.Load() {
				err = errors.Join(err, errors.New("a removed node is still ready"), removal)
			}
		}
		return err
	})
	clustertest.Await(t, timeout, func(context.Context) error { return r.apply("replicas=3,spread.keepApart=false") })
	r.awaitPods(3)
	r.awaitVoters(3)

	wantRefusal(t, r.apply("replicas=5"), "delete pvc data-rollcall-3")
	r.kubectl("delete", "pvc", "data-rollcall-3", "data-rollcall-4")
	must(t, r.apply("replicas=5"))
	if !slices.Equal(r.awaitPods(5)[:3], first) {
		t.Error("scaling restarted one of the first three pods")
	}
	r.awaitVoters(5)
	check()
}

// testReinstall gives all pods new addresses at once, and then takes the first pod's volume.
func testReinstall(t *testing.T, k *kubelet) {
	r := newRelease(t, k, strings.Repeat("n", 63), strings.Repeat("r", 53)) // the longest names
	must(t, r.apply())
	pods := r.connect(3)
	id := r.awaitVoters(3)
	r.rollcall(pods[0], "register", "kept", "--ttl", "1h")

	must(t, r.helm("uninstall", r.name))
	r.awaitPods(0)
	must(t, r.apply())
	pods = r.awaitPods(3)
	r.rollcall(pods[0], "heartbeat", "kept") // with the old token

	first := pods[0].pod.Metadata.Name
	r.kubectl("delete", "pvc/data-"+first, "pod/"+first, "--wait=false")
	pods = r.awaitPods(3, pods[0])
	r.rollcall(pods[0], "heartbeat", "kept")
	if got := r.awaitVoters(3); got != id {
		t.Errorf("the cluster's id is %s, want %s", got, id)
	}

	r.kubectl("delete", "secret", r.service)
	wantRefusal(t, r.apply(), "a new secret would lock out its clients")
}

// testBackups adds volumes for backups to a running cluster, and restores a backup into a new one.
func testBackups(t *testing.T, k *kubelet) {
	r := newRelease(t, k, "backups", "shop")
	r.kubectl("create", "secret", "generic", "own", "--from-literal", "cluster.secret="+secret.New())
	must(t, r.apply("existingSecret=own"))
	pods := r.connect(3)
	r.rollcall(pods[0], "register", "kept", "--ttl", "1h")

	const values = "existingSecret=own,backups.enabled=true"
	wantRefusal(t, r.apply(values), "in ascending order")
	r.kubectl("delete", "statefulset", "shop-rollcall", "--cascade=orphan")
	must(t, r.apply(values))
	for _, s := range pods {
		r.kubectl("delete", "pod", s.pod.Metadata.Name, "--wait=false")
		pods = r.awaitPods(3, s)
	}
	var saved []string
	clustertest.Await(t, timeout, func(context.Context) error {
		log, err := os.ReadFile(pods[0].host.LogFile)
		if saved = regexp.MustCompile(`"saved a backup".*"(/backups/[^"]+)"`).FindStringSubmatch(string(log)); saved == nil {
			return errors.Join(errors.New("the first pod has saved no backup"), err)
		}
		return nil
	})

	must(t, r.helm("uninstall", r.name))
	r.kubectl("delete", "pvc", "data-shop-rollcall-0")
	must(t, r.apply(values, "replicas=1"))
	pod := r.awaitPods(1, pods...)[0]
	_, err := pod.exec(r.token, "heartbeat", "kept", "--token-file", "/dev/stdin")
	wantRefusal(t, err, "exit status 3")
	_, err = pod.exec("", "cluster", "restore", "/backups")
	wantRefusal(t, err, path.Base(saved[1]))
	r.rollcall(pod, "cluster", "restore", saved[1], "--yes")
	r.rollcall(pod, "heartbeat", "kept")

	// A job's token takes a backup through a pipe, and only the admin's restores it.
	job := r.rollcall(pod, "token", "create", "--backup")
	piped, err := pod.execRaw(job+"\n", "cluster", "backup", "-", "--token-file", "/dev/stdin")
	must(t, err)
	r.rollcall(pod, "evict", "kept")
	_, err = pod.exec(job+"\n"+piped, "cluster", "restore", "-", "--token-file", "/dev/stdin")
	wantRefusal(t, err, "forbidden")
	_, err = pod.exec(r.token+"\n"+piped, "cluster", "restore", "-", "--token-file", "/dev/stdin")
	must(t, err)
	r.rollcall(pod, "heartbeat", "kept")
}
