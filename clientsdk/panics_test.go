package clientsdk

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/sdk/callback"
)

func TestPanicsOfHandlersDoNotCount(t *testing.T) {
	_ = callback.Run(slog.New(slog.DiscardHandler), "OnLost", func() error {
		defer func() {
			if reason := currentPanic(); reason != "" {
				t.Errorf("in a callback: %s", reason)
			}
		}()
		panic("a bug")
	})

	if !callsHandlers("google.golang.org/grpc.(*Server).handleStream") || callsHandlers("google.golang.org/grpc.(*ClientConn).Invoke") {
		t.Error("of gRPC, only the server has handlers")
	}
}

func TestAPanicOfAnInboxHandlerIsLoggedWithoutALogger(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		logged := captureDefaultLog(t)

		lease := b.register(t, nil)
		b.post(t, 1)
		stop, ended := b.open(t, lease, InboxConfig{}, func(context.Context, Received) error { panic("a bug") })
		pass(time.Minute)
		stop()
		<-ended

		if got := logged.String(); !strings.Contains(got, "a bug") {
			t.Errorf("got the log %q, want the value of the panic", got)
		}
	})
}
