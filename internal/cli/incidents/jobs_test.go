package incidents

import (
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
)

func TestJobsJoinsPagesThatOverlap(t *testing.T) {
	pages := map[string]string{"0": `{"id":"a"},{"id":"b"}`, "2": `{"id":"b"},{"id":"c"}`}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, `{"total":4,"jobs":[`+pages[r.FormValue("offset")]+"]}")
	}))
	defer node.Close()
	out, _ := clitest.Of(Commands).Run(t, 0, "jobs", "--addr", node.URL)
	clitest.CheckLines(t, regexp.MustCompile(`(?m)^\w+`).FindAllString(out, -1), "ID", "a", "b", "c")
}

func TestJobsShowIsSafeForATerminal(t *testing.T) {
	clitest.StartFake(t, map[string]string{"GET /v1/jobs/a": `{"runs":[{"host":"\u001b","reason":"\r","output":"\u001b[2J\rx\r\nend"}]}`})
	if out, _ := clitest.Of(Commands).Run(t, 0, "jobs", "show", "a"); strings.ContainsAny(out, "\x1b\r") || !strings.HasSuffix(out, "x\n    | end\n") {
		t.Errorf("got %q", out)
	}
}
