package mail

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

func TestSendFailsOnlyIfEveryMailboxOfAServiceIsFull(t *testing.T) {
	for _, test := range []struct {
		flag, counts string
		code         int
		want         string
	}{
		{"--service", `"recipients":0,"skipped":2`, exit.NotAlive, "every mailbox in valves is full: see rollcall mail usage"},
		{"--service", `"recipients":1,"skipped":2`, exit.Done, "is sent to 1 recipient, and not to 2 whose mailbox is full"},
		{"--owner", `"recipients":0,"skipped":2`, exit.Done, "and not to 2 whose mailbox is full"},
	} {
		response := `{"id":"m1",` + test.counts + `}`
		clitest.StartFake(t, map[string]string{"POST /v1/services/valves/messages": response, "POST /v1/owners/valves/messages": response})

		out, errOut := rollcall.Run(t, test.code, "send", test.flag, "valves", "open")
		if got := out + errOut; !strings.Contains(got, test.want) {
			t.Errorf("%s with %s: got %q, want %q", test.flag, test.counts, got, test.want)
		}
	}
}
