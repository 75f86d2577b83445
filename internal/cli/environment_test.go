package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
)

func TestIgnoredVariablesGetAWarning(t *testing.T) {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, flagparse.VariablePrefix) {
			t.Setenv(name, "")
		}
	}
	for entry, want := range map[string]struct{ node, client string }{
		"SECRET=hidden":                    {"ROLLCALL_SECRET_FILE", "ROLLCALL_SECRET_FILE"},
		"SECRETFILE=hidden":                {"mean ROLLCALL_SECRET_FILE?", "mean ROLLCALL_SECRET_FILE?"},
		"TOKNE=hidden":                     {"mean ROLLCALL_TOKEN?", "mean ROLLCALL_TOKEN?"},
		"NAMESPACE=hidden":                 {"mean ROLLCALL_NS?", "mean ROLLCALL_NS?"},
		"HTTP_PORT=7700":                   {node: "is ignored"},
		"BIN=hidden":                       {node: "is ignored"},
		"TOKEN=hidden":                     {},
		"MAX_VOTERS=3":                     {},
		"SERVICE_HOST=10.0.0.1":            {},
		"SERVICE_PORT_HTTP=7700":           {},
		"PORT=tcp://10.0.0.1:7700":         {},
		"PEERS_PORT_7702_UDP_ADDR=1.2.3.4": {},
	} {
		t.Run(entry, func(t *testing.T) {
			name, value, _ := strings.Cut(entry, "=")
			t.Setenv(flagparse.VariablePrefix+name, value)
			_, node := rollcall.Run(t, 0, "server", "--check-config", "--node-id", "n1", "--data-dir", t.TempDir(), "--config", clitest.WriteFile(t, "log-level: error"))
			_, client := rollcall.Run(t, 0, "version")
			for _, pair := range [][2]string{{node, want.node}, {client, want.client}} {
				if got, want := pair[0], pair[1]; !strings.Contains(got, want) || want == "" && got != "" || strings.Contains(got, "hidden") {
					t.Errorf("want %q, got %q", want, got)
				}
			}
		})
	}
}
