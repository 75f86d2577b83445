package doctor

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// TestHealthcheckFailsWithExitCode1: container engines do not expect exit code
// 2, so a wrong environment variable is reported like an unhealthy node.
func TestHealthcheckFailsWithExitCode1(t *testing.T) {
	for name, test := range map[string]struct{ variable, value, want string }{
		"nobody":  {"ROLLCALL_ADDR", "127.0.0.1:1", "127.0.0.1:1"},
		"scheme":  {"ROLLCALL_ADDR", "ftp://x", "neither http nor https"},
		"list":    {"ROLLCALL_ADDR", `"`, "environment variable ROLLCALL_ADDR"},
		"cacert":  {"ROLLCALL_CACERT", "/nonexistent/ca.pem", "/nonexistent/ca.pem"},
		"timeout": {"ROLLCALL_TIMEOUT", "soon", "environment variable ROLLCALL_TIMEOUT"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(test.variable, test.value)
			if _, errOut := rollcall.Run(t, exit.Failed, "healthcheck"); !strings.Contains(errOut, test.want) {
				t.Errorf("stderr %q, want %q", errOut, test.want)
			}
		})
	}
}

func TestHealthcheckSaysHowToProbeAPlainPortWithAToken(t *testing.T) {
	monitor := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer monitor.Close()
	t.Setenv("ROLLCALL_TOKEN", wire.NewCredential(wire.Pin{1}).Text())
	if _, errOut := rollcall.Run(t, exit.Failed, "healthcheck", "--addr", monitor.Listener.Addr().String()); !strings.Contains(errOut, "monitor port") {
		t.Errorf("no advice in %q", errOut)
	}
	rollcall.Run(t, exit.Done, "healthcheck", "--addr", monitor.URL)
}

func TestAdviceForAStoppedNodeFitsAService(t *testing.T) {
	stopped := "http://" + clustertest.Addr(t)
	for _, name := range []string{"doctor", "healthcheck"} {
		if out, errOut := rollcall.Run(t, exit.Failed, name, "--addr", stopped); !strings.Contains(out+errOut, "systemctl status rollcall") {
			t.Errorf("%s: %s%s", name, out, errOut)
		}
	}
}
