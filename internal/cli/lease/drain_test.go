package lease

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

func TestSignalIsPassedOnWithoutTheCluster(t *testing.T) {
	server := rollcalltest.New(t)
	client := server.Client()
	lease, err := client.Register(t.Context(), clientsdk.Registration{ID: "web-1", TTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	server.Disconnect(client)
	defer server.Reconnect(client)
	var log strings.Builder
	d := &drainer{wait: time.Millisecond, timeout: 100 * time.Millisecond, lease: lease, errOut: &log, passed: make(chan struct{})}
	in := make(chan os.Signal)
	out, stop := d.relay(in)
	defer stop()
	for range 2 {
		in <- syscall.SIGTERM
		if s := <-out; s != syscall.SIGTERM || strings.Count(log.String(), "web-1 could not be drained") != 1 {
			t.Errorf("got %v after %q", s, &log)
		}
	}
}
