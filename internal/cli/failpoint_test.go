//go:build failpoint

package cli

import (
	"bytes"
	"strings"
	"testing"
)

// TestVersionTellsOfFailpoints: users must notice that a build is for tests only.
func TestVersionTellsOfFailpoints(t *testing.T) {
	for _, args := range [][]string{nil, {"-o", "json"}} {
		var out bytes.Buffer
		cmd := newVersionCmd("dev")
		cmd.SetOut(&out)
		cmd.SetArgs(args)
		if err := cmd.Execute(); err != nil || !strings.Contains(out.String(), "built to fail on purpose") {
			t.Errorf("version %v: %s, %v", args, out.String(), err)
		}
	}
}
