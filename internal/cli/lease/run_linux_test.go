package lease

import (
	"bufio"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
)

// countInterrupts is a shell script that says how many SIGINT it got. It begins to count
// once it has said so.
const countInterrupts = `trap 'n=$((n+1))' INT; n=0; echo ready; i=0
while [ $i -lt 20 ]; do sleep 0.05; i=$((i+1)); done; echo "$n interrupts"`

// TestCtrlCReachesTheCommandOnce types Ctrl-C on a terminal, to a command that reads from it
// and to one that does not.
func TestCtrlCReachesTheCommandOnce(t *testing.T) {
	if os.Getenv("ROLLCALL_TEST_SUPERVISE") != "" {
		child := exec.Command("sh", "-c", countInterrupts)
		child.Stdin, child.Stdout = os.Stdin, os.Stdout
		if _, err := superviseChild(t.Context(), child, nil, nil); err != nil {
			t.Fatal(err)
		}
		return
	}
	for _, input := range []string{"the terminal", "/dev/null"} {
		t.Run(input, func(t *testing.T) {
			master, terminal := clitest.OpenTerminal(t)
			cmd := exec.Command(os.Args[0], "-test.run=^TestCtrlCReachesTheCommandOnce$")
			cmd.Env = append(os.Environ(), "ROLLCALL_TEST_SUPERVISE=1")
			cmd.ExtraFiles = []*os.File{terminal}
			cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true, Ctty: 3}
			if input == "the terminal" {
				cmd.Stdin = terminal
			}
			out, err := cmd.StdoutPipe()
			if err != nil {
				t.Fatal(err)
			}
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			var count string
			for lines := bufio.NewScanner(out); lines.Scan(); {
				switch line := lines.Text(); {
				case line == "ready":
					if _, err := master.Write([]byte{3}); err != nil { // Ctrl-C
						t.Fatal(err)
					}
				case strings.HasSuffix(line, "interrupts"):
					count = line
				}
			}
			if err := cmd.Wait(); err != nil || count != "1 interrupts" {
				t.Errorf("%q, %v", count, err)
			}
		})
	}
}
