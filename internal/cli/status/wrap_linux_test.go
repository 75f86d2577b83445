package status

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

const refusedCheck = `0 of 1 instance healthy; shop@nas failed its check: Get "http://127.0.0.1:8080/api/v1/healthz": ` +
	`dial tcp 127.0.0.1:8080: connect: connection refused`

// startFailedChecks starts a node with a service of each name, whose check has failed.
func startFailedChecks(t *testing.T, names ...string) {
	n := &fakeNode{kinds: []wire.KindCount{{Kind: thing.Service, Total: len(names), Trouble: len(names)}}}
	for _, name := range names {
		service := troubled(thing.Service, name, thing.Down)
		service.Reason = refusedCheck
		n.things = append(n.things, service)
	}

	check := wire.ThingCheck{Name: "http", Status: "critical", Output: refusedCheck}
	n.others = map[string]any{wire.PathDescribe: wire.Description{Checks: []wire.ThingCheck{check}}}
	n.start(t)
}

// summaryOn returns the summary as a terminal of that size gets it, and checks that it fits.
func summaryOn(t *testing.T, columns, rows uint16) string {
	t.Helper()
	var out bytes.Buffer
	terminal := clitest.Terminal(t, &out)
	file, _ := render.FileOf(terminal)
	if err := unix.IoctlSetWinsize(int(file.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: columns, Row: rows}); err != nil {
		t.Fatal(err)
	}

	root := rollcall()
	root.SetArgs([]string{"status"})
	root.SetOut(terminal)
	root.SetErr(io.Discard)
	if code := exit.Code(root.Execute()); code != exit.Failed {
		t.Fatalf("got exit code %d, want %d", code, exit.Failed)
	}

	text := out.String()
	if lines := strings.Count(text, "\n"); lines >= int(rows) {
		t.Errorf("got %d lines, want fewer than %d:\n%s", lines, rows, text)
	}
	for line := range strings.SplitSeq(text, "\n") {
		if render.Cells(line) > max(minWidth, int(columns)) {
			t.Errorf("got %q, want at most %d columns", line, columns)
		}
	}
	return text
}

func withoutSpaces(text string) string { return strings.Join(strings.Fields(text), "") }

func TestTerminalWithRoomShowsTheWholeReason(t *testing.T) {
	for _, name := range []string{"shop", strings.Repeat("x", maxNameWidth)} {
		startFailedChecks(t, name)
		for _, columns := range []uint16{80, 120, 200} {
			text := summaryOn(t, columns, 24)
			if !strings.Contains(withoutSpaces(text), withoutSpaces(refusedCheck)) || strings.Contains(text, "shows the whole reason") {
				t.Errorf("%d columns: got\n%s\nwant the whole reason", columns, text)
			}
		}
	}

	startFailedChecks(t, "shop")
	wantAll(t, summaryOn(t, 200, 24), refusedCheck)
}

func TestLongReasonsPushNothingOffTheScreen(t *testing.T) {
	startFailedChecks(t, strings.Fields("a b c d e f g h")...)

	text := summaryOn(t, 80, 24)
	wantAll(t, text, "connection refused", "\nservice  h ", "…\n", "shows the whole reason", "\nservices  8")
}

func TestNarrowTerminalGetsNoFurtherLines(t *testing.T) {
	startFailedChecks(t, "shop")

	if text := summaryOn(t, 60, 24); strings.Contains(text, "connection refused") {
		t.Errorf("got\n%s\nwant a cut reason, because the terminal wraps each line again", text)
	}
}

func TestWideCharactersTakeTwoColumns(t *testing.T) {
	n := &fakeNode{}
	for _, name := range strings.Fields("a b c d e f") {
		service := troubled(thing.Service, name, thing.Down)
		service.Reason = strings.Repeat("服务不可用", 20)
		n.things = append(n.things, service)
	}
	n.start(t)

	for line := range strings.Lines(summaryOn(t, 80, 24)) {
		if wide := strings.Count(line, "服") * 5; wide > 40 {
			t.Errorf("got %q, want at most 40 wide characters", line)
		}
	}
}

func TestPipeAndDescriptionHaveTheWholeReasonOnOneLine(t *testing.T) {
	startFailedChecks(t, "shop")

	summary, _ := rollcall.Run(t, exit.Failed, "status")
	wantAll(t, summary, refusedCheck)

	description, _ := rollcall.Run(t, exit.Done, "status", "shop")
	wantAll(t, description, refusedCheck)
}
