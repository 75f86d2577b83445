//go:build deploy && linux

package recipes_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/localcluster"
)

// A cluster is three nodes with the settings that docs/guides/integrations.md asks for.
type cluster struct {
	site      *site
	machines  []*machine
	processes []*localcluster.Process
}

// startCluster starts the nodes on the site's first three machines.
func (s *site) startCluster() *cluster {
	c := &cluster{site: s, machines: []*machine{s.newMachine(), s.newMachine(), s.newMachine()}}
	s.nameNodes(c.machines...)
	c.start()
	return c
}

func (c *cluster) start() {
	c.processes = nil
	for _, m := range c.machines {
		c.processes = append(c.processes, m.startNode())
	}
	c.awaitReady()
}

func (m *machine) startNode() *localcluster.Process {
	command := fmt.Sprintf(
		"rollcall server --node-id %s --data-dir %s/data --advertise %s --http-addr :7700 --raft-addr :7701 --gossip-addr :7702 "+
			"--bootstrap-expect 3 --join %[4]s1,%[4]s2,%[4]s3 --allowed-hosts rollcall.example --dns-addr :8600", m.Name, m.Dir, m.Addr, subnet)
	return m.start("node", command, "ROLLCALL_INSECURE=true") // the last release would refuse the flag
}

func (c *cluster) awaitReady() {
	for _, node := range c.site.nodes {
		poller.Retry(c.site, timeout, func() error {
			_, err := request("GET", "http://"+node+"/readyz")
			return err
		})
	}
}

func (c *cluster) kill() {
	for _, p := range c.processes {
		p.Kill()
	}
}

// get decodes the response of the last node that has one. The first node is the one that freezes.
func (s *site) get(path string, into any) (err error) {
	for _, node := range slices.Backward(s.nodes) {
		var body string
		if body, err = request("GET", "http://"+node+path); err == nil {
			return json.Unmarshal([]byte(body), into)
		}
	}
	return err
}

// listed returns the sorted hosts and ports at which the service web gets traffic.
func (s *site) listed() (addresses []string, err error) {
	var page wire.AlivePage
	err = s.get(wire.PathAlive+"?service=web&state=alive", &page)
	for _, l := range page.Alive {
		addresses = append(addresses, fmt.Sprint(l.Address, ":", l.Port))
	}
	slices.Sort(addresses)
	return slices.Compact(addresses), err
}

// awaitListed waits until exactly these addresses get traffic.
func (s *site) awaitListed(want ...string) {
	s.Helper()
	want = slices.Sorted(slices.Values(want))
	poller.Retry(s, timeout, func() error {
		got, err := s.listed()
		if err == nil && !slices.Equal(got, want) {
			return fmt.Errorf("web is listed at %v, want %v", got, want)
		}
		return err
	})
}

// incidents describes each open or ended incident in one line, except those of the cluster's own nodes.
func (s *site) incidents() (lines []string) {
	s.Helper()
	var list wire.Incidents
	poller.Retry(s, timeout, func() error { return s.get(wire.PathIncidents+"?state=all", &list) })

	for _, incident := range list.Incidents {
		if incident.Subject.Kind == wire.SubjectNode {
			continue
		}
		line := incident.Summary
		for _, f := range incident.Failures {
			line += " " + f.Text
		}
		lines = append(lines, line)
	}
	return lines
}

// settleTime is long enough for a forgotten lease to expire, and for its incident to open.
const settleTime = ttl + 3*time.Second

// expectNoIncident fails if there has been an incident, or if one opens within settleTime.
func (s *site) expectNoIncident() {
	s.Helper()
	time.Sleep(settleTime)
	if got := s.incidents(); len(got) > 0 {
		s.Errorf("want no incident, got\n%s", strings.Join(got, "\n"))
	}
}

// expectIncident waits for an incident that matches a regular expression. No other may open within settleTime.
func (s *site) expectIncident(says string) {
	s.Helper()
	poller.Retry(s, timeout, func() error {
		if len(s.incidents()) == 0 {
			return errors.New("no incident has opened")
		}
		return nil
	})

	time.Sleep(settleTime)
	got := s.incidents()
	s.step("incidents: %q", got)
	if len(got) != 1 || !regexp.MustCompile(says).MatchString(got[0]) {
		s.Errorf("want one incident that says %q", says)
	}
}

// expectStatus checks that rollcall status has a line that matches a regular expression.
func (s *site) expectStatus(says string) {
	s.Helper()
	out, _ := s.command("rollcall status").CombinedOutput() // its exit code says that something is wrong
	s.step("status:\n%s", out)
	if !regexp.MustCompile(says).Match(out) {
		s.Errorf("want a status that says %q", says)
	}
}
