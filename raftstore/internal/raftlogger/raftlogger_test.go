package raftlogger

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

func TestRaftLogsThroughSlog(t *testing.T) {
	var out bytes.Buffer
	l := New(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelInfo})))
	l.With("id", 7).Named("part").Warn("careful", "servers", hclog.Fmt("%+v", []int{1}))
	l.Debug("not this")
	l.Trace("nor this")
	l.StandardLogger(nil).Print("plain")
	l.Error("bad", "error", "x")
	for _, want := range []string{"level=WARN msg=careful component=raft.part id=7 servers=[1]", "msg=plain", "level=ERROR"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, out.String())
		}
	}
	if strings.Contains(out.String(), "this") {
		t.Errorf("logged below the level:\n%s", out.String())
	}
	if l.IsDebug() || l.IsTrace() || !l.IsInfo() || !l.IsWarn() || !l.IsError() || l.GetLevel() != hclog.Info {
		t.Error("wrong idea of the level")
	}
}

// TestAPeerThatGoesIsNoError: the end of a connection is logged for debugging only. A
// damaged file or invalid data from a peer stay errors.
func TestAPeerThatGoesIsNoError(t *testing.T) {
	gone := &net.OpError{Op: "read", Net: "tcp", Err: net.ErrClosed}
	for _, test := range []struct {
		msg  string
		err  error
		want hclog.Level
	}{
		{"failed to decode incoming command", gone, hclog.Debug},
		{"failed to decode incoming command", raft.ErrTransportShutdown, hclog.Debug},
		{"failed to flush response", syscall.EPIPE, hclog.Debug},
		{"failed to flush response", io.ErrClosedPipe, hclog.Debug},
		{"failed to decode incoming command", errors.New("unknown rpc type 9"), hclog.Error},
		{"failed to read state file", io.ErrUnexpectedEOF, hclog.Error},
		{"failed to heartbeat to", io.EOF, hclog.Warn},
		{"failed to make requestVote RPC", syscall.ECONNREFUSED, hclog.Warn},
	} {
		if got := levelOf(hclog.Error, test.msg, []any{"error", test.err}); got != test.want {
			t.Errorf("%s: %v is logged at %v, want %v", test.msg, test.err, got, test.want)
		}
	}
}

// TestAttemptsToGetElectedAreForDebugging: a node without a majority makes two attempts a
// second, for as long as that lasts.
func TestAttemptsToGetElectedAreForDebugging(t *testing.T) {
	for _, msg := range attemptMessages {
		for _, level := range []hclog.Level{hclog.Info, hclog.Warn} {
			if got := levelOf(level, msg, []any{"term", 3}); got != hclog.Debug {
				t.Errorf("%s is logged at %v", msg, got)
			}
		}
	}
}

// TestWhatIsSaidAgainIsHeldBack: while a peer is away for ten minutes, the same message is
// logged once a minute. A message about another peer, or with another error, is
// logged at once.
func TestWhatIsSaidAgainIsHeldBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		l := New(slog.New(slog.NewTextHandler(&out, nil)))
		for range 4000 {
			l.Error("failed to heartbeat to", "peer", "n1", "backoff time", time.Since(time.Time{}), "error", errors.New("refused"))
			l.Info("said")
			time.Sleep(150 * time.Millisecond)
		}
		l.Error("failed to heartbeat to", "peer", "n2", "error", errors.New("refused"))
		l.Named("part").Error("failed to heartbeat to", "peer", "n2", "error", errors.New("reset"))
		for want, n := range map[string]int{"peer=n1": 10, "repeated=399": 9, "peer=n2": 2, "msg=said": 4000} {
			if got := strings.Count(out.String(), want); got != n {
				t.Errorf("%q %d times, want %d", want, got, n)
			}
		}
	})
}

func TestExpectedErrorsAreLoggedForDebugging(t *testing.T) {
	var out bytes.Buffer
	expected := errors.New("expected")
	l := New(slog.New(slog.NewTextHandler(&out, nil)), expected).Named("part").With("id", 7)
	l.Error("first", "error", expected)
	l.Error("second", "error", io.EOF)
	if got := out.String(); strings.Contains(got, "first") || !strings.Contains(got, "second") {
		t.Error(got)
	}
}
