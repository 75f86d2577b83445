package command

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestUnknownStalenessIsNotPrintedAsADuration(t *testing.T) {
	for ms, want := range map[int64]string{
		5000:         "n1 last heard from the leader 5s ago\n",
		wire.Unknown: "n1 has not caught up with a leader since it started\n",
	} {
		var out strings.Builder
		WarnOfStaleness(&out, http.Header{wire.HeaderNode: {"n1"}, wire.HeaderStaleness: {fmt.Sprint(ms)}})
		if !strings.HasSuffix(out.String(), want) {
			t.Errorf("%d ms: got %q, want %q", ms, out.String(), want)
		}
	}
}
