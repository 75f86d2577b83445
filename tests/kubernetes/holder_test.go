//go:build deploy && linux

package kubernetes_test

import (
	"encoding/json"
	"fmt"
)

// shopPod is a pod of internal/tools/shop that meets the restricted profile.
type shopPod struct {
	name, role string
	machine    string // or "" for any
	address    string // its ROLLCALL_ADDR
}

// shopManifest has the parameters name, machine, image, role, address and token.
const shopManifest = `
apiVersion: v1
kind: Pod
metadata: {name: %[1]s, labels: {app: %[1]s}}
spec:
  nodeName: %[2]q
  restartPolicy: Never
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: shop
      image: %[3]s
      command: [/shop, %[4]s]
      env: [{name: ROLLCALL_ADDR, value: %[5]q}, {name: ROLLCALL_TOKEN, value: %[6]q}]
      readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
      resources: {requests: {cpu: 100m}}
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
`

// startShop starts a pod with the admin token, and waits until it is ready.
func (r *release) startShop(p shopPod) pod {
	r.t.Helper()
	image := testRegistry + "/shop:" + r.version
	r.create(fmt.Sprintf(shopManifest, p.name, p.machine, image, p.role, p.address, r.token))
	return r.awaitReady("app="+p.name, 1)[0]
}

// holder is a pod that holds leases and a lock with the default TTL, and registers further leases all the time.
type holder struct {
	release *release
	pod     pod
}

// startServiceHolder starts a holder that knows only the service.
func (r *release) startServiceHolder() *holder {
	p := shopPod{name: "service-holder", role: "hold", address: r.serviceAddress()}
	return &holder{release: r, pod: r.startShop(p)}
}

// startListHolder starts a holder that knows the addresses of the guide. The machine may be "" for any.
func (r *release) startListHolder(machine string) *holder {
	p := shopPod{name: "list-holder", role: "hold", address: guideAddress(r.t), machine: machine}
	return &holder{release: r, pod: r.startShop(p)}
}

// outcome is the holder's response to /finish.
type outcome struct {
	Held, Written, Alive map[string]uint64 // epochs by id
	LockLoss             string
}

// finish ends the writes. It asks the nodes through the holder's client, so it waits while that has lost them.
func (h *holder) finish() (result outcome) {
	h.release.t.Helper()
	await(h.release.t, func() error {
		out, err := h.release.get(h.pod, "/finish")
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(out), &result)
	})
	return result
}

// wantNothingLost checks that the lock, the leases and all acknowledged writes are still there.
func (h *holder) wantNothingLost() {
	t := h.release.t
	t.Helper()
	h.wantNoLeaseLost()
	if loss := h.finish().LockLoss; loss != "" {
		t.Errorf("%s has lost its lock: %s", h.pod.name, loss)
	}
}

// wantNoLeaseLost is wantNothingLost for a scenario in which the cluster is down, which costs a lock.
func (h *holder) wantNoLeaseLost() {
	t := h.release.t
	t.Helper()
	result := h.finish()
	t.Logf("%s has held %d leases, and %d writes were acknowledged", h.pod.name, len(result.Held), len(result.Written))
	if len(result.Held) == 0 || len(result.Written) == 0 {
		t.Error("want some leases and some writes")
	}

	for _, acknowledged := range []map[string]uint64{result.Held, result.Written} {
		for id, epoch := range acknowledged {
			if result.Alive[id] != epoch {
				t.Errorf("%s of %s has the epoch %d, want %d", id, h.pod.name, result.Alive[id], epoch)
			}
		}
	}
}
