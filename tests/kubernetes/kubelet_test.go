//go:build deploy && linux

package kubernetes_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/tools/lab"
)

const syncInterval = 250 * time.Millisecond

// kubelet runs the scheduled pods of all machines, each at an address that no pod had before, and
// reports their readiness. It probes more often than a pod asks for, and skips preStop. It never
// restarts a container: an exit or a failed liveness probe fails the test.
type kubelet struct {
	api   *controlPlane
	hosts []*lab.Host // those that no pod has had

	mu        sync.Mutex
	sandboxes map[string]*sandbox // by the pod's UID
}

func startKubelet(t *testing.T, api *controlPlane, hosts []*lab.Host) *kubelet {
	k := &kubelet{api: api, hosts: hosts, sandboxes: map[string]*sandbox{}}
	var workers sync.WaitGroup
	t.Cleanup(workers.Wait)
	workers.Go(func() {
		for backoff.Sleep(t.Context(), syncInterval) {
			var pods struct{ Items []pod }
			if err := api.get("/api/v1/pods?fieldSelector=spec.nodeName!=", &pods); err != nil {
				t.Log(err)
			}
			for _, p := range pods.Items {
				if s := k.admit(p); s != nil {
					workers.Go(func() {
						if err := k.runPod(t.Context(), s); err != nil {
							t.Errorf("pod %s/%s: %v", p.Metadata.Namespace, p.Metadata.Name, err)
						}
					})
				}
			}
		}
	})
	return k
}

// admit returns the sandbox of a new pod, and nil for a known one. It passes on deletions.
func (k *kubelet) admit(p pod) (added *sandbox) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.sandboxes[p.Metadata.UID] == nil {
		added = &sandbox{pod: p, host: k.hosts[0]}
		k.sandboxes[p.Metadata.UID], k.hosts = added, k.hosts[1:]
	}
	k.sandboxes[p.Metadata.UID].deleted.Store(p.Metadata.DeletionTimestamp != "")
	return added
}

func (k *kubelet) runPod(ctx context.Context, s *sandbox) error {
	path, c := inNamespace(s.pod.Metadata.Namespace, "pods/"+s.pod.Metadata.Name), s.pod.Spec.Containers[0]
	report := func(ready bool) error {
		defer s.ready.Store(ready)
		return k.api.call("PATCH", path+"/status", fmt.Sprintf(`{"status": {"phase": "Running", "podIP": %q, "podIPs": [{"ip": %[1]q}],
			"conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`,
			s.host.Addr, map[bool]string{true: "True", false: "False"}[ready], time.Now().Format(time.RFC3339)), nil)
	}
	if err := errors.Join(s.start(k.api), report(false)); err != nil {
		return err
	}
	var readyUntil time.Time
	for started := false; !s.deleted.Load(); {
		if !backoff.Sleep(ctx, syncInterval) {
			return nil
		}
		if err := s.host.ExitError(); err != nil {
			return err
		}
		if started = started || s.probe(c.StartupProbe) == nil; !started {
			continue
		}
		if err := s.probe(c.LivenessProbe); err != nil {
			return fmt.Errorf("liveness probe: %w", err)
		}
		if p := c.ReadinessProbe; s.probe(p) == nil {
			readyUntil = time.Now().Add(time.Duration(p.PeriodSeconds*(p.FailureThreshold-1)) * time.Second)
		}
		if ready := time.Now().Before(readyUntil); ready != s.ready.Load() {
			if err := report(ready); err != nil {
				return err
			}
		}
	}
	if code := s.host.Stop(timeout); code != 0 {
		return fmt.Errorf("exit code %d after SIGTERM: %s", code, s.host.LogTail())
	}
	_, err := s.host.Unplug()
	return errors.Join(err, k.api.call("DELETE", path, `{"gracePeriodSeconds": 0}`, nil))
}

// running returns the pods of a namespace that are not being deleted, by name.
func (k *kubelet) running(namespace string) []*sandbox {
	k.mu.Lock()
	defer k.mu.Unlock()
	byName := map[string]*sandbox{}
	for _, s := range k.sandboxes {
		if s.pod.Metadata.Namespace == namespace && !s.deleted.Load() {
			byName[s.pod.Metadata.Name] = s
		}
	}
	var list []*sandbox
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		list = append(list, byName[name])
	}
	return list
}
