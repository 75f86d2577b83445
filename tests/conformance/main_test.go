//go:build deploy && linux

// Package conformance_test takes the Go, Python and JavaScript clients through the same faults,
// with real nodes and default settings. The scenarios mostly wait, so all of them run at once.
//
// Each client has a driver, a small program with the arguments ROLE and NAME. It prints lines of
// the form "TIME EVENT VALUE", where TIME is CLOCK_MONOTONIC in nanoseconds. The first event is
// "started". The last is "done", "lost" after the loss of a lock, or "failed". The roles are:
//
//   - lock and lease hold NAME until their input ends. For each line of input they read the clock,
//     ask the client, and print "held" or "unheld" with the epoch. If the line is "pause", they
//     first send themselves SIGSTOP. A lock also prints "told" when the client tells it to stop.
//   - send sends {"a":1} to NAME, as a strict message.
//   - command prints "ready" once it has reached the cluster. After the line "continue" it prints "sending", and sends
//     "unlock" with the TTL in DRIVER_TTL_MS, and then "next", to NAME. It prints "expired" if the first send fails.
//   - listen registers NAME and prints "got-BODY" for each message. It fails the first attempt of "flaky" and the
//     first six of "open", gives "nonsense" up, and handles "slow" until it reads the line "continue".
//   - device is like listen, with NAME as its owner too. DRIVER_TTL_MS sets its TTL.
//   - port registers NAME with only a port, and replaces its meta with {"zone":"a"}.
//   - watch prints the type and the id of each event of the service NAME.
//   - fleet starts clients one after another, within a third of the TTL. Each holds leases and locks whose names
//     begin with NAME, and prints "told" for a lock that it loses. DRIVER_FLEET has the three numbers.
//   - try asks for the lock NAME with a wait of zero for each line of input. It prints "locked", or "acquired" and ends.
//   - cron asks once for the lock NAME, with a wait of zero and a minimum hold of 4 s.
//   - serve registers NAME with a TTL of a minute, holds the lock NAME for a moment, and closes its client.
//   - request sends GET /v1/alive as a raw request.
//
// The last four roles use connectFromEnv in JavaScript; with DRIVER_FROM_ENV, all roles do.
// DRIVER_TIMEOUT_MS sets the client's timeout. With DRIVER_LINGER, the client stays open after the role, as in a server.
//
// TestEndings has its own programs, which end in every way that a client has to tell apart.
package conformance_test

import (
	"cmp"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	root       = "../../"
	ttl        = wire.DefaultTTL
	stopMargin = ttl / 4
	timeout    = time.Minute // of everything that a test waits for
)

var rollcall = cmp.Or(os.Getenv("ROLLCALL_E2E_BINARY"), root+"bin/rollcall")

// client is an implementation under test.
type client struct {
	name    string
	command []string // runs its driver
	// untimedLeases says that a plain lease has only a connection state, which ignores the clock.
	untimedLeases bool
	// alwaysReadsNamespace says that ROLLCALL_NS applies in every role.
	alwaysReadsNamespace bool
	// idleDeviceBytes is what waiting for mail may cost in 30 s. Go and Python probe their node meanwhile.
	idleDeviceBytes int64
}

// findClients also sets the environment that the drivers need.
func findClients(t *testing.T) []client {
	t.Helper()
	testenv.NeedPrograms(t, "python3", "node")

	// With one thread, a Go driver runs before its timers after a pause, and idle nodes spin less.
	t.Setenv("GOMAXPROCS", "1")
	t.Setenv("PYTHONPATH", root+"clientsdk/python/src")
	t.Setenv("NODE_EXTRA_CA_CERTS", "") // Node.js would load them at each start

	// python3 may be a slow wrapper script.
	python, err := exec.Command("python3", "-c", "import sys; print(sys.executable)").Output()
	must(t, err)
	return []client{
		{name: "go", command: []string{"/proc/self/exe", "driver", "http"}, alwaysReadsNamespace: true, idleDeviceBytes: 8000},
		{name: "session", command: []string{"/proc/self/exe", "driver", "session"}, alwaysReadsNamespace: true, idleDeviceBytes: 8000},
		{name: "python", command: []string{strings.TrimSpace(string(python)), "testdata/driver.py"}, alwaysReadsNamespace: true, idleDeviceBytes: 8000},
		{name: "js", command: []string{"node", "testdata/driver.mjs"}, untimedLeases: true, idleDeviceBytes: 500},
	}
}

func TestMain(m *testing.M) {
	if len(os.Args) == 5 && os.Args[1] == "driver" {
		runDriver(os.Args[2] == "session", os.Args[3], os.Args[4])
		return
	}
	if len(os.Args) == 3 && os.Args[1] == "ending" {
		runGoEnding(os.Args[2])
		return
	}
	m.Run()
}

// TestConformance has a subtest CLIENT/ROLE/SCENARIO for each combination. They are goroutines,
// because those that share a node's fault wait for each other, whatever -parallel says.
func TestConformance(t *testing.T) {
	clients, clusters := findClients(t), startClusters(t)
	tests := make(map[*cluster][]func())
	for _, s := range scenarios {
		for role := range strings.FieldsSeq(s.roles) {
			for _, c := range clients {
				cluster := clusters[s.fault]
				ready := cluster.enrol()
				tests[cluster] = append(tests[cluster], func() {
					defer ready()
					t.Run(c.name+"/"+role+"/"+s.name, func(t *testing.T) { s.run(newTrial(t, c, role, cluster, ready)) })
				})
			}
		}
	}
	var running sync.WaitGroup
	for _, fault := range []nodeFault{freezeFollower, killLeader, pauseAllNodes, noFault} {
		cluster := clusters[fault]
		running.Go(func() {
			var users sync.WaitGroup
			for _, test := range tests[cluster] {
				users.Go(test)
			}
			users.Wait()
			cluster.Close()
		})
		cluster.unready.Wait() // its drivers start first
	}
	running.Wait()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// now reads the monotonic clock that all processes of the machine share.
func now() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic(err)
	}
	return time.Duration(ts.Nano())
}
