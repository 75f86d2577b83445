package incidents

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
)

func TestBoundTokenDismissesAllButTheIncidentsOfTheCluster(t *testing.T) {
	clitest.StartFake(t, map[string]string{
		"GET /v1/access":               `{"token":{"id":"team","namespaces":["default"]}}`,
		"GET /v1/incidents":            `{"total":2,"incidents":[{"id":1,"subject":{"kind":"node"}},{"id":2,"subject":{"kind":"service"}}]}`,
		"POST /v1/incidents/2/dismiss": `{"id":2,"summary":"service web was dismissed"}`,
	})

	out, warnings := clitest.Of(Commands).Run(t, 0, "incidents", "dismiss", "--all", "--yes")
	if out != "Incident 2 has ended: service web was dismissed.\n" || !strings.Contains(warnings, "skipping 1 incident of the cluster") {
		t.Errorf("got %q and %q", out, warnings)
	}
}
