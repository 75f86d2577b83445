package probe

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/cmdline"
)

const (
	commandTimeout = 30 * time.Second       // of a check that names none
	outputWait     = 250 * time.Millisecond // for a child of the command that keeps its output open
	killWait       = time.Second
)

// withheld has the variables that a command does not inherit.
var withheld = []string{"ROLLCALL_TOKEN", "ROLLCALL_TOKEN_FILE", "NOTIFY_SOCKET"}

// Commands runs the commands of checks. The zero value is ready for use.
type Commands struct {
	stuck sync.Map // the arguments of those that a kill has not ended, as on a disk that hangs
}

// Run runs the command of p once, and kills what is left of its process group. A timeout of 0 is 30 s.
// The output never has the arguments, which may be secret, unless the command prints them.
func (c *Commands) Run(ctx context.Context, p *catalog.Probe, timeout time.Duration) Result {
	const stuck = "The command has timed out, and cannot be killed; it runs again when it has ended"
	key := strings.Join(p.Args, "\x00")
	if _, found := c.stuck.Load(key); found {
		return Result{catalog.Critical, stuck}
	}
	timeout = cmp.Or(timeout, commandTimeout)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ended := make(chan Result)
	abandoned := make(chan struct{})
	go func() {
		select {
		case ended <- runCommand(ctx, p, timeout):
		case <-abandoned:
			c.stuck.Delete(key)
		}
	}()
	select {
	case r := <-ended:
		return r
	case <-ctx.Done():
	}
	select {
	case r := <-ended:
		return r
	case <-time.After(killWait):
		c.stuck.Store(key, true)
		close(abandoned)
		return Result{catalog.Critical, stuck}
	}
}

func runCommand(ctx context.Context, p *catalog.Probe, timeout time.Duration) Result {
	const maxOutput = catalog.MaxOutput - 64 // leaves space for the timeout
	output, killed := &tail{limit: maxOutput}, false
	cmd := exec.CommandContext(ctx, p.Args[0], p.Args[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay, cmd.SysProcAttr = output, output, outputWait, ownGroup()
	cmd.Cancel = func() error { killed = true; return killGroup(cmd.Process) }
	cmd.Env = slices.DeleteFunc(os.Environ(), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return slices.Contains(withheld, strings.ToUpper(name))
	})
	if err := cmd.Start(); err != nil {
		return Result{catalog.Critical, describeStartError(p.Args[0], err)}
	}
	err := cmd.Wait()
	_ = killGroup(cmd.Process) // fails if nothing is left
	reapGroup(cmd.Process)

	text, code := string(output.bytes), cmd.ProcessState.ExitCode()
	if code != 0 { // a wrapper such as timeout names the command that it cannot start
		text = cmdline.Hide(text, p.Args)
	}
	keep := min(len(text), cmp.Or(max(p.OutputMaxSize, 0), maxOutput), maxOutput)
	text = catalog.CutOutput(text[len(text)-keep:])

	switch {
	case code == 0:
		return Result{catalog.Passing, text}
	case killed:
		return Result{catalog.Critical, strings.TrimSpace(fmt.Sprintf("The command timed out after %v\n%s", timeout, text))}
	case code == 1:
		return Result{catalog.Warning, cmp.Or(text, err.Error())}
	}
	return Result{catalog.Critical, cmp.Or(text, err.Error())}
}

// ArgsHint explains the usual reason why the first item of args is not the name of a program.
const ArgsHint = "args takes one word per item, the program first, as in [redis-cli, ping]"

func describeStartError(program string, err error) string {
	if !cmdline.IsPlainName(program) {
		program = ArgsHint
	}
	return fmt.Sprintf("Cannot start the command: %v (%s)", cmdline.Cause(err), program)
}

// tail keeps the last bytes that were written to it.
type tail struct {
	limit int
	bytes []byte
}

func (t *tail) Write(p []byte) (int, error) {
	t.bytes = append(t.bytes, p[max(0, len(p)-t.limit):]...)
	t.bytes = slices.Delete(t.bytes, 0, max(0, len(t.bytes)-t.limit))
	return len(p), nil
}
