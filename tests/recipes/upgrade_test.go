//go:build deploy && linux

package recipes_test

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// upgradeCells returns the cell that upgrades from the release in ROLLCALL_UPGRADE_FROM, if that is set.
func upgradeCells(quick bool, run func(*site)) []cell {
	from := os.Getenv("ROLLCALL_UPGRADE_FROM")
	if from == "" {
		return nil
	}
	return []cell{{name: "from_" + from, from: from, quick: quick, run: run}}
}

// upgrade upgrades a cluster that has two instances and a cron job, and then replaces an instance.
func (v server) upgrade(s *site) {
	f, m := &fleet{site: s, cluster: s.startCluster()}, s.newMachine()
	m.startAgent()
	balancers := []balancer{m.startHAProxy(), m.startTraefik(8081), m.startNginx(8082, v.port)}
	f.add(v.start(s), v.start(s))
	f.traffic = s.startTraffic(balancers)

	s.run("rollcall ping backup --ttl 25h --service cron; rollcall register web-1 --ttl 1h; rollcall register phone --owner ann --ttl 1h")
	commands := s.findReadingCommands()
	noiseBefore, refusedBefore := s.observe(commands)
	if quiet := len(commands) - len(noiseBefore); quiet < 20 {
		s.Errorf("only %d of %d commands are quiet: %q", quiet, len(commands), noiseBefore)
	}

	f.cluster.upgrade()

	noise, refused := s.observe(commands)
	for command, text := range noise {
		if noiseBefore[command] == "" {
			s.Errorf("%s was quiet, and now ends with %s", command, text)
		}
	}
	for counter := range refused {
		if !refusedBefore[counter] {
			s.Errorf("%s grows, and did not before the upgrade", counter)
		}
	}

	f.add(v.start(s))
	f.stopOldest()
	f.expectNoIncident()
	f.traffic.expectNoFailure()
}

// upgrade installs today's program, and restarts the nodes, the leader last, and then the agents.
func (c *cluster) upgrade() {
	s := c.site
	s.run("rollcall cluster transfer n3")
	s.bin = root + "/bin"

	for i, m := range c.machines {
		s.step("upgrading the node %s", m.Name)
		if code := c.processes[i].Stop(timeout); code != 0 {
			s.Errorf("it has stopped with the exit code %d", code)
		}
		c.processes[i] = m.startNode()
		c.awaitReady()
	}
	poller.Retry(s, timeout, func() error { return s.command("rollcall cluster raise-rules").Run() })

	for _, a := range s.agents {
		s.step("upgrading the agent of %s", a.machine.Name)
		a.restart()
	}
	time.Sleep(3 * time.Second) // the balancers resolve their names again
}

// readingCommand matches a command of the manual that changes nothing and ends by itself.
var readingCommand = regexp.MustCompile(`(?m)^(?:\$ )?(rollcall (?:` +
	`(?:alive|services|owners?|locks|incidents|why|history|drains|status|mail list|cluster status|config)\b[\w /.=-]*?|` +
	`jobs|silence|expect|ban|doctor|version)) *(?:#.*)?$`)

// findReadingCommands returns each readingCommand of the release's manual, also with a namespace.
func (s *site) findReadingCommands() []string {
	manual, err := exec.Command("git", "-C", root, "grep", "-h", "rollcall ", release, "--", "*.md").Output()
	check(s, err)

	commands := make(map[string]bool)
	for _, match := range readingCommand.FindAllStringSubmatch(string(manual), -1) {
		commands[match[1]], commands[match[1]+" --ns default"] = true, true
	}
	return slices.Sorted(maps.Keys(commands))
}

// observe runs commands as cron would. noise describes each command that fails or writes to
// standard error, and refused has the counters of refusals that have grown on any node meanwhile.
func (s *site) observe(commands []string) (noise map[string]string, refused map[string]bool) {
	before := s.readRefusals()

	var mu sync.Mutex
	var running sync.WaitGroup
	noise = make(map[string]string)
	for part := range slices.Chunk(commands, 16) {
		running.Go(func() {
			for _, command := range part {
				var stderr strings.Builder
				cmd := s.command(command)
				cmd.Stderr = &stderr
				if err := cmd.Run(); err != nil || stderr.Len() > 0 {
					mu.Lock()
					noise[command] = fmt.Sprintf("the exit code %d and %q", cmd.ProcessState.ExitCode(), &stderr)
					mu.Unlock()
				}
			}
		})
	}
	time.Sleep(ttl / 3) // so that every holder and balancer sends a request
	running.Wait()

	refused = make(map[string]bool)
	for series, value := range s.readRefusals() {
		if value != cmp.Or(before[series], "0") {
			refused[series.counter] = true
		}
	}
	return noise, refused
}

// A series is a counter on one node.
type series struct{ node, counter string }

var refusalCounter = regexp.MustCompile(`(?m)^(rollcall_\w*refusals_total\{.*\}) (.+)$`)

func (s *site) readRefusals() map[series]string {
	values := make(map[series]string)
	for _, node := range s.nodes {
		metrics, err := request("GET", "http://"+node+"/metrics")
		check(s, err)
		for _, match := range refusalCounter.FindAllStringSubmatch(metrics, -1) {
			values[series{node, match[1]}] = match[2]
		}
	}
	return values
}
