package agent

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"sync"

	"github.com/rollcall/rollcall/internal/agent/probe"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/cmdline"
)

// findCommands returns the commands of the checks in the files. Unless they are enabled, each is a mistake.
// It warns of a command line in place of a program, and does not quote it.
func (f *files) findCommands(enabled bool) (commands [][]string, err error) {
	add := func(place string, checks ...catalog.Check) {
		for _, c := range checks {
			switch {
			case c.Probe == nil || len(c.Probe.Args) == 0:
			case enabled:
				commands = append(commands, c.Probe.Args)
				if isCommandLine(c.Probe.Args[0]) {
					f.unstartable = append(f.unstartable, fmt.Sprintf("%s: the command of the check %q cannot start: %s", place, c.ID, probe.ArgsHint))
				}
			default:
				err = errors.Join(err, fmt.Errorf("%s: the check %q runs a command: start the agent with --enable-local-script-checks", place, c.ID))
			}
		}
	}
	for _, s := range f.services {
		var e catalog.Edit
		s.ApplyTo(&e, "")
		add(s.place, e.Record.Checks...)
	}
	for _, c := range f.checks {
		add(c.place, c.Check)
	}
	return commands, err
}

// isCommandLine reports whether a word is neither a plain name nor the path of a program, which may have spaces.
func isCommandLine(word string) bool {
	if cmdline.IsPlainName(word) {
		return false
	}
	_, err := exec.LookPath(word)
	return err != nil
}

// commandList has the commands of the files. The agent runs no other command, even if its data directory has one.
type commandList struct {
	mu   sync.Mutex
	list [][]string
}

func (c *commandList) add(list [][]string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = slices.Concat(c.list, list)
}

func (c *commandList) set(list [][]string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = list
}

func (c *commandList) contains(args []string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.list, func(listed []string) bool { return slices.Equal(listed, args) })
}
