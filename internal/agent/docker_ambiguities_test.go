package agent

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/agent/docker"
)

func TestAmbiguitiesBeyondTheMetaAreCounted(t *testing.T) {
	text := strings.Repeat("x", 200)
	s := docker.Status{Ambiguities: []docker.Ambiguity{{Label: "rollcall.network", Text: "other"}}}
	for _, want := range []string{"", text, text + ", " + text, text + ", " + text + ", and 1 more in the agent's log"} {
		if got := describeAmbiguities(s, "rollcall.port"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		s.Ambiguities = append(s.Ambiguities, docker.Ambiguity{Label: "rollcall.port", Text: text})
	}
}
