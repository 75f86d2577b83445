//go:build deploy && linux

package kubernetes_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// nodePods selects the pods of the chart.
const nodePods = "app.kubernetes.io/name=rollcall"

// release is an installation of the chart, in a namespace of its own that enforces the restricted profile.
type release struct {
	*namespace
	releaseName    string
	chart, version string        // that apply installs
	exits          func() []exit // of the nodes' containers so far

	// Set by connect.
	service, token string
}

func (c *cluster) newRelease(namespace, name string) *release {
	n := c.createNamespace(namespace)
	n.kubectl("label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted")
	r := &release{namespace: n, releaseName: name, chart: chart, version: current, exits: n.watchExits(nodePods)}

	c.t.Cleanup(func() {
		for _, e := range r.exits() {
			if e.code != 0 {
				c.t.Errorf("the container %s of %s has exited with %d, want 0", e.container, e.pod, e.code)
			}
		}
	})
	return r
}

// apply installs or upgrades the release with these values, each KEY=VALUE.
func (r *release) apply(values ...string) error {
	values = append(values, "image.repository="+testRegistry+"/rollcall", "image.tag="+r.version, "clusterDomain="+r.cluster.domain)
	return r.helm("upgrade", "--install", r.releaseName, r.chart, "--set", strings.Join(values, ","))
}

func (r *release) helm(args ...string) error {
	_, err := output(r.cluster.command(append([]string{"helm", "--namespace", r.name}, args...)...))
	return err
}

// awaitPods is awaitReady for the nodes. It also fails the test if a node has exited or has failed its liveness probe.
func (r *release) awaitPods(count int, old ...pod) []pod {
	r.t.Helper()
	pods := r.awaitReady(nodePods, count, old...)
	for _, p := range pods {
		if p.restarts != 0 {
			log, _ := r.try("logs", "--previous", "--tail", "20", p.name)
			r.t.Errorf("%s has restarted %d times, want 0:\n%s", p.name, p.restarts, log)
		}
	}
	return pods
}

// connect waits for the pods and their votes, and gets the admin token as the chart's notes say.
func (r *release) connect(count int) []pod {
	r.t.Helper()
	pods := r.awaitPods(count)
	token, err := r.exec(pods[0].name, "", "secret", "show", "admin-token")
	must(r.t, err)
	r.token = strings.TrimSpace(token)
	r.service = strings.TrimSuffix(pods[0].name, "-0")
	r.awaitVoters(count)
	return pods
}

// serviceAddress is the address of clients that know only the service.
func (r *release) serviceAddress() string {
	return fmt.Sprintf("https://%s.%s.svc.%s:7700", r.service, r.name, r.cluster.domain)
}

// exec runs rollcall in a pod, and returns its standard output.
func (r *release) exec(podName, input string, args ...string) (string, error) {
	return r.pipe(input, append([]string{"exec", "--stdin", podName, "--container", "rollcall", "--", "/rollcall"}, args...)...)
}

// asAdmin is exec with the admin token.
func (r *release) asAdmin(podName string, args ...string) (string, error) {
	return r.exec(podName, r.token, append(args, "--token-file", "/dev/stdin")...)
}

// rollcall runs a command in the first pod as the admin, until it succeeds. It returns the trimmed output.
func (r *release) rollcall(args ...string) (out string) {
	r.t.Helper()
	await(r.t, func() (err error) {
		out, err = r.asAdmin(r.service+"-0", args...)
		return err
	})
	return strings.TrimSpace(out)
}

// query decodes the JSON output of a command.
func (r *release) query(result any, args ...string) {
	r.t.Helper()
	out := r.rollcall(append(args, "--output", "json")...)
	must(r.t, json.Unmarshal([]byte(out), result))
}

// awaitVoters waits until the cluster has exactly count live voters, each at its pod's address, and returns its id.
func (r *release) awaitVoters(count int) (id string) {
	r.t.Helper()
	await(r.t, func() error {
		var status wire.Cluster
		r.query(&status, "cluster", "status")
		id = status.ClusterID

		voters := slices.DeleteFunc(status.Nodes, func(n wire.Node) bool { return n.Role != "voter" && n.Role != "leader" })
		if len(voters) != count || slices.ContainsFunc(voters, func(n wire.Node) bool { return n.Gossip != "alive" }) {
			return fmt.Errorf("got the voters %+v, want %d live ones", voters, count)
		}
		for _, p := range r.pods(nodePods) {
			if !slices.ContainsFunc(voters, func(n wire.Node) bool { return n.GossipAddr == p.ip+":7702" }) {
				return fmt.Errorf("no voter announces %s, the address of %s: %+v", p.ip, p.name, voters)
			}
		}
		return nil
	})
	return id
}
