package incidents

import (
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

func TestExpectLooksForAgentsOnlyOnATerminalAndGivesUpSilently(t *testing.T) {
	cli := clitest.Of(Commands)
	responses := map[string]string{"POST /v1/expectations": `{"expectations":[]}`} // each lookup fails

	node := clitest.StartFake(t, responses)
	cli.Run(t, exit.Done, "expect", "machine", "db1", "db2")
	if got := node.RequestLines(); len(got) != 1 {
		t.Errorf("in a script: got the requests %q, want only the declaration", got)
	}

	node = clitest.StartFake(t, responses)
	_, said := cli.RunOnTerminal(t, exit.Done, "expect", "machine", "db1", "db2")
	if got := node.RequestLines(); said != "" || len(got) > 2 {
		t.Errorf("on a terminal: got %q after the requests %q, want silence and at most one lookup", said, got)
	}
}
