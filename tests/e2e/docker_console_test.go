//go:build e2e_docker

package e2e_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

var consoleBlock = regexp.MustCompile("(?s)```console\n(.*?)\n```")

// A consoleStep is a command of the manual, and the output that the page shows below it.
type consoleStep struct {
	command string
	output  string // … stands for any text; if it is empty, any output is right
}

// readConsole returns the steps of each console block in a section of a page.
func readConsole(t *testing.T, page, heading string) (blocks [][]consoleStep) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")

	for _, block := range consoleBlock.FindAllStringSubmatch(section, -1) {
		var steps []consoleStep
		for _, lines := range strings.Split("\n"+block[1], "\n$ ")[1:] {
			command, output, _ := strings.Cut(lines, "\n")
			steps = append(steps, consoleStep{command: command, output: output})
		}
		blocks = append(blocks, steps)
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no console block under %q", page, heading)
	}
	return blocks
}

func (s consoleStep) accepts(output string) bool {
	pattern := strings.ReplaceAll(regexp.QuoteMeta(s.output), "…", ".*")
	return s.output == "" || regexp.MustCompile("^"+pattern+"$").MatchString(output)
}

// paste runs a prelude and then all steps in one shell, without a pause or a second try.
// Each step must succeed, and print the output that the page shows.
func paste(t *testing.T, prelude string, steps []consoleStep) {
	t.Helper()
	const prompt = "<prompt>"
	script := prelude + "\n"
	for _, step := range steps {
		script += fmt.Sprintf("%s\necho '%s'\n", step.command, prompt)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	var stderr strings.Builder
	shell := exec.CommandContext(ctx, "bash", "-ec", script)
	shell.Stderr = &stderr
	shell.WaitDelay = time.Second
	stdout, err := shell.Output()

	outputs := strings.Split(string(stdout), prompt)
	for i, step := range steps {
		got := strings.TrimSpace(outputs[i])
		if i == len(outputs)-1 { // no prompt follows it
			t.Fatalf("%s: %v\n%s\n%s", step.command, err, got, &stderr)
		}
		if !step.accepts(got) {
			t.Fatalf("%s: got\n%s\nwant\n%s\n%s", step.command, got, step.output, &stderr)
		}
	}
}
