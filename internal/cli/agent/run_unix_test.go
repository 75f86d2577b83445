//go:build unix

package agent

import (
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestSignals(t *testing.T) {
	server := rollcalltest.New(t)
	client, dir, file := server.Client(), t.TempDir(), clitest.WriteFile(t, "service: {name: db}")
	args := []string{"agent", "--addr", server.URL, "--node", "m1", "--ttl", "1m", "--consul-addr", "127.0.0.1:0", "--services", file, "--data-dir"}
	start := func() <-chan int {
		code := make(chan int, 1)
		go func() { code <- cli.Exec(append(args, dir, "--log-format", "json"), io.Discard, t.Output()) }()
		return code
	}
	await := func(id string) (l *wire.Lease) {
		t.Helper()
		testenv.Eventually(t, time.Minute, id+" is alive", func() bool {
			var err error
			l, err = client.Lease(t.Context(), id)
			return err == nil && l.Certificate == nil
		})
		return l
	}
	send := func(s syscall.Signal, services string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(services), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := syscall.Kill(os.Getpid(), s); err != nil {
			t.Fatal(err)
		}
	}

	exited := start()
	before := await("db@m1")
	if before.Address != "127.0.0.1" {
		t.Errorf("the address is %q, want that of the cluster's machine", before.Address)
	}
	send(syscall.SIGHUP, "services: [{name: db}, {name: web}]")
	await("web@m1")
	if _, complaint := cli.Run(t, 1, append(args, dir)...); !strings.Contains(complaint, dir) {
		t.Errorf("a second agent with the same directory says %q", complaint)
	}

	send(syscall.SIGUSR2, "services: [{name: db}, {name: cache}]")
	if code := <-exited; code != 0 {
		t.Fatalf("exit code %d", code)
	}
	exited = start()
	await("cache@m1")
	if after := await("db@m1"); after.Epoch != before.Epoch {
		t.Errorf("the restart changed the epoch from %d to %d", before.Epoch, after.Epoch)
	}

	send(syscall.SIGTERM, "")
	if code := <-exited; code != 0 {
		t.Fatalf("exit code %d", code)
	}
	if l, err := client.Lease(t.Context(), "agent:m1"); err == nil && l.Certificate == nil {
		t.Errorf("the machine is still alive: %+v", l)
	}
}
