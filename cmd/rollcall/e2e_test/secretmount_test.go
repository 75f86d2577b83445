//go:build e2e

package e2e_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestSecretMountedReadOnlyIsAccepted(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("mounting needs root")
	}
	const script = `"$0" secret new >secret && chmod "$1" secret && mount --bind -o "$2" secret secret &&
		"$0" server --check-config --node-id n1 --data-dir data --secret-file secret`
	for _, mode := range []string{"644", "444"} {
		for option, want := range map[string]string{"ro": "can read the secret", "rw": "mount it read-only"} {
			cmd := exec.Command("unshare", "--mount", "sh", "-c", script, rollcall, mode, option)
			cmd.Dir = t.TempDir()
			if out, err := cmd.CombinedOutput(); (err == nil) != (option == "ro") || !strings.Contains(string(out), want) {
				t.Errorf("mode %s, mounted %s: %v\n%s", mode, option, err, out)
			}
		}
	}
}
