package doctor

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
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

func TestHealthcheckProbesAPlainPortWithoutTheToken(t *testing.T) {
	pinned, unpinned := wire.NewCredential(wire.Pin{1}).Text(), wire.NewCredential(wire.Pin{}).Text()
	for name, test := range map[string]struct {
		variable, value, scheme string
		sent                    string // the header Authorization
		code                    int
	}{
		"token":          {"ROLLCALL_TOKEN", pinned, "", "", exit.Done},
		"token file":     {"ROLLCALL_TOKEN_FILE", clitest.WriteFile(t, pinned), "", "", exit.Done},
		"unpinned token": {"ROLLCALL_TOKEN", unpinned, "", "", exit.Done},
		"http":           {"ROLLCALL_TOKEN", pinned, "http://", "", exit.Done},
		"https":          {"ROLLCALL_TOKEN", pinned, "https://", "", exit.Failed},
		"proxy token":    {"ROLLCALL_TOKEN", "sesame", "http://", "Bearer sesame", exit.Done},
	} {
		t.Run(name, func(t *testing.T) {
			monitor := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if got := r.Header.Get("Authorization"); got != test.sent {
					t.Errorf("sent %q, want %q", got, test.sent)
				}
			}))
			defer monitor.Close()
			t.Setenv(test.variable, test.value)
			rollcall.Run(t, test.code, "healthcheck", "--addr", test.scheme+monitor.Listener.Addr().String())
		})
	}
}

func TestAdviceForAStoppedNodeFitsAService(t *testing.T) {
	stopped := httptest.NewServer(nil)
	stopped.Close()
	for _, name := range []string{"doctor", "healthcheck"} {
		if out, errOut := rollcall.Run(t, exit.Failed, name, "--addr", stopped.URL); !strings.Contains(out+errOut, "systemctl status rollcall") {
			t.Errorf("%s: %s%s", name, out, errOut)
		}
	}
}
