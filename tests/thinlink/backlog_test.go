//go:build deploy && linux

// Package thinlink_test lets a backlog of commands reach a device over 64 kbit/s, with each client,
// directly and behind nginx. The cases mostly wait, so all of them run at once on one cluster.
package thinlink_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	root    = "../../"
	timeout = 4 * time.Minute
	// goal bounds the time and the bytes that a backlog takes, as multiples of what its messages need.
	goal = 1.3
)

var rollcall = cmp.Or(os.Getenv("ROLLCALL_E2E_BINARY"), root+"bin/rollcall")

// TestBacklog judges bytes but not time, which depends on the machine's load.
func TestBacklog(t *testing.T) {
	sizes := slices.Insert(slices.Repeat([]int{1000}, 70), 20, 45_000) // longer than a client waits for a silent node
	for _, r := range drainBacklogs(t, sizes) {
		t.Log(r)
		if r.err != nil || r.bytes > goal {
			t.Errorf("%v\n%s", r, r.output)
		}
	}
}

func BenchmarkBacklog(b *testing.B) {
	for b.Loop() {
		for _, r := range drainBacklogs(b, slices.Repeat([]int{1000}, 400)) {
			fmt.Println(r)
			if r.err != nil || r.time > goal {
				b.Errorf("%s misses the goal\n%s", r.name, r.output)
			}
		}
	}
}

// trial is one device on its own link, in its own namespace.
type trial struct {
	device
	admin  *clientsdk.Client // does not use the link
	link   link
	sent   []string // the labels of the commands
	needed int      // bytes of the commands as a page of the mailbox

	time, bytes float64 // as multiples of what is needed
	err         error
	output      string // of the device, without its commands
}

func (r *trial) String() string {
	verdict := "no false offline, no repeated delivery"
	if r.err != nil {
		verdict = r.err.Error()
	}
	return fmt.Sprintf("%-24s time %.2f, bytes %.2f of %d KB; %s", r.name, r.time, r.bytes, r.needed/1000, verdict)
}

// drainBacklogs runs all trials. sizes are the sizes in bytes of each device's commands.
func drainBacklogs(t testing.TB, sizes []int) (trials []*trial) {
	t.Helper()
	cluster := clustertest.New(t, localcluster.Config{Binary: rollcall, Size: 3, Insecure: true}).Start()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	must(t, cluster.WaitReady(ctx))
	routes := map[string][]string{"direct": cluster.Addrs(), "nginx": {startNginx(t, cluster.Addrs())}}

	var commands []*exec.Cmd
	for _, d := range findDevices(t) {
		for _, route := range []string{"direct", "nginx"} {
			r, ns := &trial{device: d}, fmt.Sprint("trial", len(trials))
			r.name += "/" + route
			var err error
			r.admin, err = clientsdk.New(clientsdk.Config{Endpoints: cluster.Endpoints(), Namespace: ns})
			must(t, err)
			t.Cleanup(func() { r.admin.Close() })

			var urls []string
			for _, addr := range routes[route] {
				urls = append(urls, r.link.listen(t, addr))
			}
			trials, commands = append(trials, r), append(commands, d.prepare(urls, ns))
		}
	}

	var running sync.WaitGroup
	for _, r := range trials {
		running.Go(func() { r.err = r.sendCommands(ctx, sizes) })
	}
	running.Wait()

	for i, r := range trials {
		must(t, r.err)
		process := clustertest.NewProcess(t, "device")
		must(t, process.Start(commands[i]))
		running.Go(func() { r.err = errors.Join(r.awaitDrain(ctx), r.checkOutput(process)) })
	}
	running.Wait()
	return trials
}

var command = regexp.MustCompile(`(command-\d+)\.*`)

func (r *trial) sendCommands(ctx context.Context, sizes []int) error {
	for i, size := range sizes {
		label := fmt.Sprint("command-", i)
		m := clientsdk.Message{Body: label + strings.Repeat(".", size-len(label))}
		if _, err := r.admin.Send(ctx, valve, m); err != nil {
			return err
		}
		r.sent = append(r.sent, label)
	}

	query := url.Values{"limit": {"1000"}, "consistency": {"linearizable"}}
	page, _, err := r.admin.Do(ctx, http.MethodGet, wire.PathMailboxes+"/"+valve+"/messages", query, nil, nil)
	r.needed = len(page)
	return err
}

// awaitDrain waits until the cluster knows that all commands are done. It fails if the device's first lease has ended by then.
func (r *trial) awaitDrain(ctx context.Context) error {
	for {
		box, err := admin.New(r.admin).Mailbox(ctx, valve, clientsdk.Linearizable)
		took, carried := r.link.usage()
		r.time, r.bytes = took.Seconds()*bytesPerSecond/float64(r.needed), float64(carried)/float64(r.needed)
		if err != nil {
			return fmt.Errorf("the backlog did not drain: %w", err)
		}

		history, _ := admin.New(r.admin).History(ctx, valve, 0) // there is none before the device registers
		if slices.ContainsFunc(history, func(e wire.Event) bool { return e.Certificate != nil }) {
			return fmt.Errorf("the device went offline with %d commands left", box.Pending)
		}
		if box.Pending == 0 {
			return nil
		}
		time.Sleep(500 * time.Millisecond)
	}
}

// checkOutput stops the device, and checks that it has carried out each command once and in order.
func (r *trial) checkOutput(device *localcluster.Process) error {
	device.Kill()
	output, err := os.ReadFile(device.LogFile)
	if err != nil {
		return err
	}

	var done []string
	for line := range strings.Lines(string(output)) {
		if match := command.FindStringSubmatch(line); match != nil {
			done = append(done, match[1])
		} else {
			r.output += line
		}
	}
	if !slices.Equal(done, r.sent) {
		return fmt.Errorf("of %d commands, the device carried out %d, or not in order", len(r.sent), len(done))
	}
	return nil
}

// startNginx runs the manual's configuration of nginx without TLS, and returns its address.
func startNginx(t testing.TB, nodes []string) string {
	t.Helper()
	testenv.NeedPrograms(t, "nginx")
	addr, dir := clustertest.Addr(t), t.TempDir()

	blocks := readBlocks(t, root+"docs/operating/proxies.md", "nginx")
	site := strings.NewReplacer(
		"listen 443 ssl http2", "listen "+addr, "ssl_certificate", "# ssl_certificate",
		"n1.example:7700", nodes[0], "n2.example:7700", nodes[1], "n3.example:7700", nodes[2],
	).Replace(blocks[1])
	config := "daemon off; master_process off; pid nginx.pid; events {}\nhttp { error_log stderr; access_log off;\n" + site + "}"
	must(t, os.WriteFile(filepath.Join(dir, "config"), []byte(config), 0o600))

	nginx := clustertest.StartProcess(t, "nginx", localcluster.Command("nginx", "-e", "stderr", "-p", dir, "-c", "config"))
	clustertest.Await(t, timeout, func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	}, nginx)
	return addr
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
