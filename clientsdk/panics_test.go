package clientsdk

import (
	"log/slog"
	"testing"

	"github.com/rollcall/rollcall/clientsdk/internal/callback"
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
