//go:build deploy && linux

package recipes_test

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
)

// A server is a recipe that runs as a program on a machine. Its row prepares the file "start", with one command.
//
// Each language has the same application in testdata. It takes START_SECONDS to start, and cannot start
// if BROKEN is set. It serves /health, and /web after ?seconds=N. /panic ends it with an unhandled error.
type server struct {
	port int

	// What the incident says after each event, as a regular expression.
	killed   string // all processes of the application get SIGKILL
	panicked string // "" if the server outlives a panic
	broken   string // "" if the recipe never runs in such a release, so that only a declared minimum can tell

	hangs bool // a broken release does not exit, so it is reported as stuck
}

// cells returns the events that every server has to survive, followed by more. The named ones are quick.
func (v server) cells(quick []string, more ...cell) []cell {
	cells := []cell{
		{name: "deploy", run: v.deploy},
		{name: "crash", run: v.crash},
		{name: "broken_release", run: v.brokenRelease},
		{name: "outage", run: v.outage},
		{name: "frozen_node", run: v.frozenNode},
	}
	if v.panicked != "" {
		cells = append(cells, cell{name: "panic", run: v.panic})
	}

	cells = append(cells, more...)
	for i := range cells {
		cells[i].quick = slices.Contains(quick, cells[i].name)
	}
	return append(cells, upgradeCells(slices.Contains(quick, "upgrade"), v.upgrade)...)
}

// writeStart writes the command that starts an instance.
func writeStart(t *testing.T, dir, command string) { writeFile(t, dir, "start", "exec "+command) }

type instance struct {
	*localcluster.Process
	machine *machine
	address string
}

func (v server) start(s *site, env ...string) *instance {
	m := s.newMachine()
	s.step("starting an instance at %s %v", m.Addr, env)
	return &instance{m.start("web", "bash start", env...), m, fmt.Sprint(m.Addr, ":", v.port)}
}

// A fleet is a site with two instances under traffic.
type fleet struct {
	*site
	cluster   *cluster
	traffic   *traffic
	instances []*instance
}

func (v server) startFleet(s *site) *fleet {
	f := &fleet{site: s, cluster: s.startCluster()}
	balancers := s.startBalancers(v.port)
	f.add(v.start(s), v.start(s))
	f.traffic = s.startTraffic(balancers)
	return f
}

// add waits until new instances are listed. They must be able to serve by then.
func (f *fleet) add(instances ...*instance) {
	f.Helper()
	f.instances = append(f.instances, instances...)
	f.awaitInstances()
	for _, in := range instances {
		if _, err := request("GET", "http://"+in.address+"/web"); err != nil {
			f.Errorf("%s is listed, but does not serve: %v", in.address, err)
		}
	}
}

func (f *fleet) awaitInstances() {
	f.Helper()
	var addresses []string
	for _, in := range f.instances {
		addresses = append(addresses, in.address)
	}
	f.awaitListed(addresses...)
}

func (f *fleet) takeOldest() *instance {
	in := f.instances[0]
	f.instances = f.instances[1:]
	return in
}

// stopOldest sends SIGTERM during a slow request. The instance must leave the list first, then finish the request, and exit.
func (f *fleet) stopOldest() {
	f.Helper()
	in, slow := f.takeOldest(), make(chan error, 1)
	go func() {
		_, err := request("POST", "http://"+in.address+"/web?seconds=9")
		slow <- err
	}()
	time.Sleep(time.Second)

	f.step("stopping %s", in.address)
	in.Signal(syscall.SIGTERM)
	if f.awaitInstances(); len(slow) > 0 {
		f.Errorf("%s was listed until its last request had ended", in.address)
	}
	if err := <-slow; err != nil {
		f.Errorf("the slow request: %v", err)
	}

	select {
	case <-in.Done():
	case <-time.After(timeout):
		f.Fatalf("%s has not exited", in.address)
	}
}

// deploy replaces both instances, one by one.
func (v server) deploy(s *site) {
	f := v.startFleet(s)
	for range 2 {
		const slowStart = 5 * time.Second
		began := time.Now()
		if f.add(v.start(s, fmt.Sprint("START_SECONDS=", slowStart.Seconds()))); time.Since(began) < slowStart {
			s.Error("the new instance was listed before it had started")
		}
		f.stopOldest()
	}

	f.expectNoIncident()
	f.traffic.expectNoFailure()
}

func (v server) crash(s *site) {
	f := v.startFleet(s)
	s.step("killing the application")
	for _, pid := range f.takeOldest().machine.PIDs() {
		if program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)); program != root+"/bin/rollcall" {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited
		}
	}
	f.expectDeath(v.killed)
}

func (v server) panic(s *site) {
	f := v.startFleet(s)
	s.step("making the application panic")
	_, _ = request("POST", "http://"+f.takeOldest().address+"/panic") // it may die before it responds
	f.expectDeath(v.panicked)
}

func (f *fleet) expectDeath(says string) {
	f.Helper()
	f.expectIncident(says)
	f.awaitInstances()
	f.traffic.expectRecovery()
}

// brokenRelease stops an instance, and replaces it with one that cannot start. That must open an incident.
func (v server) brokenRelease(s *site) {
	f, says, status := v.startFleet(s), v.broken, "(before it was healthy|1 of 2 instances healthy)" // it may have registered first
	if says == "" {
		s.run("rollcall expect service web --min 2 --grace 5s")
		says, status = "1 of 2", "1 of 2 instances healthy"
	}

	f.stopOldest()
	v.start(s, "BROKEN=1")
	f.expectIncident(says)
	if v.hangs {
		f.expectStatus("release .* stuck .* has not passed its check")
	} else {
		f.expectStatus("web +degraded .* " + status)
	}
	f.awaitInstances()
	f.traffic.expectNoFailure()
}

// outage kills all nodes for three TTLs. A third instance starts meanwhile.
func (v server) outage(s *site) {
	f := v.startFleet(s)
	s.step("killing the nodes")
	f.cluster.kill()
	third := v.start(s)
	time.Sleep(3 * ttl)
	if _, err := request("GET", "http://"+third.address+"/web"); err != nil {
		s.Errorf("an instance does not start without the cluster: %v", err)
	}

	s.step("starting the nodes")
	f.cluster.start()
	f.add(third)
	f.expectNoIncident()
	f.awaitInstances()
	f.traffic.expectNoFailure()
}

// frozenNode freezes the worst node for three TTLs: it leads, and is the first in every list of addresses.
func (v server) frozenNode(s *site) {
	f := v.startFleet(s)
	s.run("rollcall cluster transfer n1")
	s.step("freezing the leader")
	resume := f.cluster.machines[0].Freeze()
	time.Sleep(3 * ttl)
	f.awaitInstances()

	s.step("resuming it")
	check(s, resume())
	f.expectNoIncident()
	f.awaitInstances()
	f.traffic.expectNoFailure()
}
