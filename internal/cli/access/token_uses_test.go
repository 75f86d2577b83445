package access

import (
	"net/http/httptest"
	"regexp"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

func TestTokenListSaysIfALaterUseIsPossible(t *testing.T) {
	for complete, want := range map[string]string{"true": "2027-01-02 10:00 UTC", "false": "2027-01-02 10:00 UTC or later"} {
		list := `{"tokens":[{"id":"a","used_at":"2027-01-02T10:00:00.000Z"},{"id":"b"}],"uses_complete":` + complete + `}`
		node := httptest.NewServer(&clitest.FakeNode{Responses: map[string]string{"GET /v1/tokens": list}})
		t.Cleanup(node.Close)

		out, _ := rollcall.Run(t, exit.Done, "token", "list", "-o", "wide", "--addr", node.URL)
		if !regexp.MustCompile(`\na .* ` + want + ` +-\nb .* unknown +-\n`).MatchString(out) {
			t.Errorf("want %s in:\n%s", want, out)
		}
	}
}
