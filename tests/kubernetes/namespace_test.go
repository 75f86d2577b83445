//go:build deploy && linux

package kubernetes_test

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// namespace is a namespace that a test has created.
type namespace struct {
	t       *testing.T
	cluster *cluster
	name    string
}

// createNamespace fails if the namespace exists, so a test never touches the objects of a named cluster's user.
func (c *cluster) createNamespace(name string) *namespace {
	c.run("kubectl", "create", "namespace", name)
	n := &namespace{t: c.t, cluster: c, name: name}
	c.t.Cleanup(func() {
		if c.t.Failed() {
			n.logState()
		}
		if !c.own {
			c.run("kubectl", "delete", "namespace", name)
		}
	})
	return n
}

func (n *namespace) logState() {
	state, err := n.try("get", "pods,pvc", "--output", "wide")
	warnings, _ := n.try("events", "--types", "Warning")
	n.t.Logf("namespace %s (%v):\n%s\n%s", n.name, err, state, warnings)
	for _, p := range n.pods("") {
		log, _ := n.try("logs", p.name, "--all-containers", "--tail", "40", "--request-timeout", "10s")
		n.t.Logf("pod %s on %s:\n%s", p.name, p.machine, log)
	}
}

func (n *namespace) command(args ...string) *exec.Cmd {
	return n.cluster.command(append([]string{"kubectl", "--namespace", n.name}, args...)...)
}

// try runs kubectl.
func (n *namespace) try(args ...string) (string, error) { return output(n.command(args...)) }

// pipe runs kubectl with an input.
func (n *namespace) pipe(input string, args ...string) (string, error) {
	cmd := n.command(args...)
	cmd.Stdin = strings.NewReader(input)
	return output(cmd)
}

// kubectl runs kubectl, which must succeed, and returns its trimmed output.
func (n *namespace) kubectl(args ...string) string {
	n.t.Helper()
	out, err := n.try(args...)
	must(n.t, err)
	return strings.TrimSpace(out)
}

func (n *namespace) create(manifest string) {
	n.t.Helper()
	_, err := n.pipe(manifest, "create", "--filename", "-")
	must(n.t, err)
}

// get requests a path from port 8080 of a pod.
func (n *namespace) get(p pod, path string) (string, error) {
	return n.try("get", "--raw", n.pathOf(p)+":8080/proxy"+path)
}

// evict asks for the eviction of a pod, as a drain does. query may be empty.
func (n *namespace) evict(p pod, query string) error {
	eviction := fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, p.name)
	_, err := n.pipe(eviction, "create", "--raw", n.pathOf(p)+"/eviction"+query, "--filename", "-")
	return err
}

func (n *namespace) pathOf(p pod) string { return "/api/v1/namespaces/" + n.name + "/pods/" + p.name }

// pod is what the tests read of a pod.
type pod struct {
	name, uid   string
	machine, ip string
	ready       bool // and not being deleted
	restarts    int  // of all containers
}

// podObject is a pod in the JSON of the API.
type podObject struct {
	Metadata struct{ Name, UID, DeletionTimestamp string }
	Spec     struct{ NodeName string }
	Status   struct {
		PodIP             string
		Conditions        []podCondition
		ContainerStatuses []struct{ RestartCount int }
	}
}

type podCondition struct{ Type, Status string }

func (o podObject) summary() pod {
	isReady := slices.Contains(o.Status.Conditions, podCondition{Type: "Ready", Status: "True"})
	p := pod{
		name:    o.Metadata.Name,
		uid:     o.Metadata.UID,
		machine: o.Spec.NodeName,
		ip:      o.Status.PodIP,
		ready:   isReady && o.Metadata.DeletionTimestamp == "",
	}
	for _, container := range o.Status.ContainerStatuses {
		p.restarts += container.RestartCount
	}
	return p
}

// pods returns the pods that match a label selector, ordered by name.
func (n *namespace) pods(selector string) (pods []pod) {
	n.t.Helper()
	var list struct{ Items []podObject }
	out := n.kubectl("get", "pods", "--selector", selector, "--output", "json")
	must(n.t, json.Unmarshal([]byte(out), &list))
	for _, object := range list.Items {
		pods = append(pods, object.summary())
	}
	return pods
}

// awaitReady waits until exactly count pods match, all of them ready, and none of them one of the old ones.
func (n *namespace) awaitReady(selector string, count int, old ...pod) (pods []pod) {
	n.t.Helper()
	await(n.t, func() error {
		pods = n.pods(selector)
		if len(pods) != count {
			return fmt.Errorf("got the pods %+v, want %d", pods, count)
		}
		for _, p := range pods {
			if !p.ready || slices.ContainsFunc(old, p.is) {
				return fmt.Errorf("%s is not ready, or not replaced", p.name)
			}
		}
		return nil
	})
	return pods
}

// is reports whether both are the same pod. A StatefulSet gives a replacement the same name.
func (p pod) is(other pod) bool { return p.uid == other.uid }

func countMachines(pods []pod) int {
	machines := map[string]bool{}
	for _, p := range pods {
		machines[p.machine] = true
	}
	return len(machines)
}

// follow starts to read the log of a container. The function that it returns waits for the
// container's end, and returns the whole log, which kubectl cannot get once the pod is deleted.
func (n *namespace) follow(p pod, container string) (wait func() string) {
	n.t.Helper()
	var log strings.Builder
	cmd := n.command("logs", "--follow", p.name, "--container", container)
	cmd.Stdout = &log
	must(n.t, cmd.Start())
	return func() string {
		n.t.Helper()
		must(n.t, cmd.Wait())
		return log.String()
	}
}
