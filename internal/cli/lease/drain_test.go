package lease

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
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

func TestLeaseDrainsIfTheClusterReturnsDuringTheWait(t *testing.T) {
	server := rollcalltest.New(t)
	client := server.Client()
	lease, err := client.Register(t.Context(), clientsdk.Registration{ID: "web-1", TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	server.Disconnect(client)
	log, errOut := io.Pipe()
	d := &drainer{wait: time.Hour, timeout: time.Millisecond, lease: lease, errOut: errOut}
	go d.drainAndWait(t.Context(), syscall.SIGTERM)
	for lines := bufio.NewScanner(log); !strings.Contains(lines.Text(), "could not be drained"); {
		lines.Scan()
	}
	server.Reconnect(client)
	testenv.Retry(t, time.Minute, func() error {
		if got, err := client.Lease(t.Context(), "web-1"); err != nil || got.State != "draining" {
			return fmt.Errorf("got %+v, %v", got, err)
		}
		return nil
	})
}
