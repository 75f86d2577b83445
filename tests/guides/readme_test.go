//go:build deploy && linux

package guides_test

import (
	"os"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// readme is the name of README.md among the guides.
const readme = "../../README"

// TestGuidesREADME starts the node of the README's first command. Then it types the other console
// blocks and runs the Go block, in the order of the page. Only the port differs.
func TestGuidesREADME(t *testing.T) {
	t.Parallel()
	program := buildGoProgram(t, readme)
	addr := clustertest.Addr(t)
	shell := startTerminal(t, addr)

	// The rest of the first block is the demo and the test suites, which CI runs by themselves.
	blocks := readBlocks(t, readme)
	first, _, _ := strings.Cut(blocks[0].code, "#")
	shell.play(strings.Replace(first, "go run ./cmd/rollcall", "rollcall", 1) + "&\nrollcall is READY at http://" + addr + " …")

	for _, b := range blocks[1:] {
		switch b.language {
		case "console":
			shell.play(nodeAddr.ReplaceAllString(b.code, addr))
		case "go":
			runWorker(shell, program, b.code)
		case "text": // the diagram
		default:
			t.Errorf("no test runs\n%s", b.code)
		}
	}

	// A reader takes minutes for what took seconds here.
	shell.expect(`curl -sS "$api/alive?prefix=web-1&fields=ttl_ms"`, `{…"ttl_ms":600000}]}`)
}

// runWorker expects the Go block to receive and acknowledge the message that curl has left, to send
// heartbeats, and to release its lease at Ctrl-C.
func runWorker(shell *terminal, program, code string) {
	check(shell.T, os.WriteFile(program+".block", []byte(code), 0o600))
	shell.expect(program+` "$(cat `+program+`.block)" & worker=$!`, `"hello"`)
	shell.enter(`until curl -sS $api/leases/worker-1 | grep '"seq":[1-9]'; do sleep 0.5; done`)

	shell.expect(`kill -INT $worker; wait $worker; echo "exit $?"`, "exit 0")
	shell.expect("curl -sS $api/leases/worker-1", `{…"cause":"left",…}`)
	shell.expect("curl -sS $api/mailboxes/worker-1", `{…"pending":0,"dead":0,…}`)
}
