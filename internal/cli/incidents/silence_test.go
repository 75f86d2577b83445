package incidents

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
)

func TestEndedSilenceHasTheNameOfALockThatWasStoredByItsKey(t *testing.T) {
	clitest.StartFake(t, map[string]string{
		"GET /v1/silences":    `{"silences":[{"match":"any","name":"` + lockname.Key("orders/7") + `"}]}`,
		"DELETE /v1/silences": `{}`,
	})
	if out, _ := clitest.Of(Commands).Run(t, 0, "silence", "orders/7", "--end"); !strings.HasPrefix(out, "Ended the silence of orders/7.\n") {
		t.Errorf("got %q", out)
	}
}
