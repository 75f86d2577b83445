//go:build e2e

package e2e_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestSecretMountedReadOnlyIsAccepted(t *testing.T) {
	t.Parallel()
	testenv.NeedRoot(t)
	testenv.NeedPrograms(t, "unshare", "mount")
	const script = `"$0" secret new >secret && chmod "$1" secret && mount --bind -o "$2" secret secret &&
		"$0" server --check-config --node-id n1 --data-dir data --secret-file secret`
	for _, tt := range []struct {
		mode, option, want string
		accepted           bool
	}{
		{"644", "ro", "can read the secret", true},
		{"444", "ro", "can read the secret", true},
		{"644", "rw", "mount it read-only", false},
		{"444", "rw", "mount it read-only", false},
		{"666", "ro", "writable by everybody", false},
	} {
		cmd := exec.Command("unshare", "--mount", "sh", "-c", script, rollcall, tt.mode, tt.option)
		cmd.Dir = t.TempDir()
		if out, err := cmd.CombinedOutput(); (err == nil) != tt.accepted || !strings.Contains(string(out), tt.want) {
			t.Errorf("mode %s, mounted %s: %v\n%s", tt.mode, tt.option, err, out)
		}
	}
}
