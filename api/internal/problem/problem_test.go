package problem

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/watch"
)

func TestErrorsBecomeProblems(t *testing.T) {
	var logged bytes.Buffer
	log := slog.New(slog.NewTextHandler(&logged, nil))
	for err, want := range map[error]wire.Code{
		fmt.Errorf("busy: %w", backend.ErrOverloaded): wire.CodeOverloaded,
		backend.ErrNeverCaughtUp:                      wire.CodeTooStale,
		context.DeadlineExceeded:                      wire.CodeNoLeader,
		&watch.CompactedError{After: 1, Oldest: 5}:    wire.CodeCompacted,
		RateLimited(time.Second, "slow down"):         wire.CodeRateLimited,
		errors.New("disk on fire"):                    wire.CodeInternal,
	} {
		if p := Of(log, err, Request{RequestID: "r1"}); p.Code != want || strings.Contains(p.Detail, "fire") {
			t.Errorf("%v: got %+v, want %s", err, p, want)
		}
	}
	if text := logged.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "disk on fire") {
		t.Errorf("want only the internal error in the log: %s", text)
	}
}

func TestQuoteHidesTokensAndBoundsText(t *testing.T) {
	for text, want := range map[string]string{
		"x " + wire.NewCredential(wire.Pin{}).Text(): `"x [token]"`,
		"a\xffb":                 `"a?b"`,
		strings.Repeat("a", 101): `"` + strings.Repeat("a", 100) + `…"`,
	} {
		if got := Quote(text); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
