package secret

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestRedactRemovesOnlyCredentials(t *testing.T) {
	for text, want := range map[string]string{
		"file " + Prefix + "abc_123":                  "file (hidden)",
		wire.NewCredential(wire.Pin{}).Text() + ", b": "(hidden), b",
		"?ticket=eyJhbGc.eyJzdWI.c2ln":                "?ticket=(hidden)",
		`{"join":"http://me:p@ss/1@n1:7702"}`:         `{"join":"(hidden)n1:7702"}`,
		"/src_dir/rc_2 https://n1:7700 raft@v1.8.0":   "/src_dir/rc_2 https://n1:7700 raft@v1.8.0",
	} {
		if got := Redact(text); got != want {
			t.Errorf("Redact(%q) = %q, want %q", text, got, want)
		}
	}
}
