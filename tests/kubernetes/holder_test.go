//go:build deploy && linux

package kubernetes_test

import (
	"encoding/json"
	"fmt"
)

// shopPod is a pod of the program shop that meets the restricted profile. Its parameters are the
// pod's name, its machine or "", the image, the program's role, and the address and token for rollcall.
const shopPod = `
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

const shopImage = testRegistry + "/shop:" + current

// holder is a pod that holds leases and a lock with the default TTL, and registers further leases all the time.
type holder struct {
	release *release
	pod     pod
}

// holderOptions says how a holder reaches the nodes.
type holderOptions struct {
	name    string // of the pod
	address string // its ROLLCALL_ADDR
	machine string // or "" for any
}

// startServiceHolder starts a holder that knows only the service.
func (r *release) startServiceHolder() *holder {
	return r.startHolder(holderOptions{name: "service-holder", address: r.serviceAddress()})
}

func (r *release) startHolder(o holderOptions) *holder {
	r.t.Helper()
	r.create(fmt.Sprintf(shopPod, o.name, o.machine, shopImage, "hold", o.address, r.token))
	return &holder{release: r, pod: r.awaitReady("app="+o.name, 1)[0]}
}

// wantNothingLost ends the writes, and checks that the lock, the leases and all acknowledged writes are still there.
func (h *holder) wantNothingLost() {
	t := h.release.t
	t.Helper()
	if lockLoss := h.wantNoLeaseLost(); lockLoss != "" {
		t.Errorf("%s has lost its lock: %s", h.pod.name, lockLoss)
	}
}

// wantNoLeaseLost is wantNothingLost for a scenario in which the cluster is down, which costs a lock.
func (h *holder) wantNoLeaseLost() (lockLoss string) {
	t := h.release.t
	t.Helper()
	var outcome struct {
		Held, Written, Alive map[string]uint64 // epochs by id
		LockLoss             string
	}
	await(t, func() error {
		out, err := h.release.get(h.pod, "/finish")
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(out), &outcome)
	})

	for _, acknowledged := range []map[string]uint64{outcome.Held, outcome.Written} {
		if len(acknowledged) == 0 {
			t.Errorf("%s has %d leases and %d writes, want some of each", h.pod.name, len(outcome.Held), len(outcome.Written))
		}
		for id, epoch := range acknowledged {
			if outcome.Alive[id] != epoch {
				t.Errorf("%s of %s has the epoch %d, want %d", id, h.pod.name, outcome.Alive[id], epoch)
			}
		}
	}
	t.Logf("%s has held %d leases, and %d writes were acknowledged", h.pod.name, len(outcome.Held), len(outcome.Written))
	return outcome.LockLoss
}
