package query

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

func TestOwnerShowsTheStatusAsItsState(t *testing.T) {
	clitest.StartFake(t, map[string]string{
		"GET /v1/owners/ann": `{"owner":"ann","online":true,"status":"busy","devices":[{"id":"a","status":"busy"}]}`,
		"GET /v1/owners/bob": `{"owner":"bob","online":false,"devices":[{"id":"b","status":"invisible"}]}`,
	})
	out, _ := rollcall.Run(t, exit.Done, "owner", "ann", "bob")
	clitest.CheckLines(t, strings.Split(out, "\n"), "OWNER  STATE      LAST SEEN  DEVICES", "ann    busy       -          a", "bob    invisible  -          b", "")
}
