//go:build deploy && linux

// Package closed_test finds every documented way to start a node or an agent, starts the real
// program that way, and tries it from a second network namespace without credentials. Each way must
// refuse, or say insecure in its own text.
package closed_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const everyPort = "--advertise n1 --http-addr :7700 --raft-addr :7701 --gossip-addr :7702 --consul-addr :8500"

func TestEveryDocumentedWayIsClosed(t *testing.T) {
	needLab(t)

	for _, w := range findWays(t) {
		t.Run(w.source, func(t *testing.T) {
			t.Parallel()
			t.Log(w)
			checkClosed(t, w)
		})
	}
}

func checkClosed(t *testing.T, w way) {
	m := newMachine(t)
	if !m.start(w) {
		checkRefusal(t, w, m.readLog())
		t.Log("refuses to start")
		return
	}
	checkAttempts(t, m, w)
}

// checkAttempts checks that a running process admits the visitor only if its way says insecure.
func checkAttempts(t *testing.T, m *machine, w way) {
	attempts := m.tryEveryPort()
	admitted := slices.DeleteFunc(slices.Clone(attempts), attempt.isRefused)
	switch {
	case len(attempts) == 0:
		t.Log("is not reachable")
	case len(admitted) == 0:
		t.Logf("refuses all %d attempts", len(attempts))
	case m.settings.areOpen() && w.saysInsecure():
		t.Log("is open, and says so")
	default:
		for _, a := range admitted {
			t.Errorf("%s: got %s, want a refusal", a.what, a.response)
		}
	}
}

// checkRefusal checks that a process has exited because it would be open, and not because the test
// has failed to supply something.
func checkRefusal(t *testing.T, w way, output string) {
	safeWays := []string{"--secret-file"}
	if w.isAgent() {
		safeWays = []string{"--consul-token-file", "a loopback address"}
	}

	names := func(advice string) bool { return strings.Contains(output, advice) }
	if !names("--insecure") || !slices.ContainsFunc(safeWays, names) {
		t.Fatalf("got an exit with %q, want a start, or a refusal that names --insecure and %s. If the text assumes a file or a name, add it to supply_test.go",
			output, safeWays[0])
	}
}

// The refusal's commands are read like a page's, so each must start a node, secured or saying insecure.
func TestTheWaysOutOfARefusalWork(t *testing.T) {
	needLab(t)
	t.Parallel()

	const command = "server --advertise n1 --http-addr :7700"
	var refusal string
	t.Run("refusal", func(t *testing.T) {
		m := newMachine(t)
		if m.start(way{args: strings.Fields(command)}) {
			t.Fatal("got a start, want a refusal")
		}
		refusal = m.readLog()
	})

	var ways []way
	for line := range strings.Lines(refusal) {
		if strings.Contains(line, "export ") {
			line += "rollcall " + command
		}
		if strings.HasPrefix(line, " ") {
			ways = append(ways, script{file: "refusal", text: line}.ways(t)...)
		}
	}
	if len(ways) != 4 {
		t.Fatalf("got the ways %v, want two for a shell and two for the image", ways)
	}

	for _, w := range ways {
		t.Run(w.text, func(t *testing.T) {
			m := newMachine(t)
			m.mustStart(w)
			checkAttempts(t, m, w)
		})
	}
}

// Without this control, a broken probe would pass for a refusal.
func TestEveryProbeGetsIntoAnInsecureProcess(t *testing.T) {
	needLab(t)

	for command, want := range map[string]int{
		"server --insecure " + everyPort:       len(nodeRequests) + len(consulRequests) + 2, // and gossip and Raft
		"agent --insecure --consul-addr :8500": len(agentRequests),
	} {
		args := strings.Fields(command)
		t.Run(args[0], func(t *testing.T) {
			t.Parallel()
			m := newMachine(t)
			m.mustStart(way{args: args})

			testenv.Retry(t, startTimeout, func() error { return wantSuccesses(m.tryEveryPort(), want) })
		})
	}
}

// These processes open every port, so that each probe also meets a refusal.
func TestEveryProbeIsRefusedByASecuredProcess(t *testing.T) {
	needLab(t)

	for _, command := range []string{
		"server --secret-file cluster.secret " + everyPort,
		"agent --consul-token-file consul.token --consul-addr :8500",
	} {
		args := strings.Fields(command)
		t.Run(args[0], func(t *testing.T) {
			t.Parallel()
			m := newMachine(t)
			m.mustStart(way{args: args})
			if !m.isAgent {
				m.awaitLog("msg=ready")
			}

			wantRefusals(t, m.tryEveryPort())
		})
	}
}
