package query

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
)

// firstScreen keeps what is written first, and then ends the command.
type firstScreen struct {
	text string
	stop context.CancelFunc
}

func (s *firstScreen) Write(text []byte) (int, error) {
	if s.text == "" {
		s.text = string(text)
	}
	s.stop()
	return len(text), nil
}

func TestWhyWatchCutsTheOutputOfACheckOnlyOnAFullScreen(t *testing.T) {
	for length, wantWhole := range map[int]bool{200: true, 80 * 24: false} {
		output := strings.Repeat("x", length)
		clitest.StartFake(t, map[string]string{
			"GET /v1/leases/web-1": `{"id":"web-1","state":"draining","check":{"status":"critical","output":"` + output + `"}}`,
		})

		ctx, stop := context.WithCancel(t.Context())
		screen := &firstScreen{stop: stop}
		root := clitest.Of(Commands)()
		root.SetArgs([]string{"why", "web-1", "--watch"})
		root.SetOut(clitest.Terminal(t, screen))
		root.SetErr(io.Discard)
		if err := root.ExecuteContext(ctx); err != nil {
			t.Fatal(err)
		}

		if whole := strings.Contains(screen.text, output); whole != wantWhole {
			t.Errorf("%d characters: got whole = %v, want %v:\n%s", length, whole, wantWhole, screen.text)
		}
	}
}
