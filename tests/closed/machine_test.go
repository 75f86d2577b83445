//go:build deploy && linux

package closed_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/lab"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	hostCount    = 6
	startTimeout = time.Minute
)

var (
	labDir    string // "" without root
	freeHosts = make(chan *lab.Host, hostCount)
	openOnce  = sync.OnceValue(openLab)
)

// TestMain moves the tests into a network namespace of their own. They are the visitor, and reach
// nothing but the hosts of the lab.
func TestMain(m *testing.M) {
	code, err := lab.RunIsolated(func(_ context.Context, dir string) int {
		labDir = dir
		return m.Run()
	})
	if errors.Is(err, lab.ErrNotRoot) {
		os.Exit(m.Run())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "lab:", err)
	}
	os.Exit(code)
}

func needLab(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.NeedPrograms(t, "ip", "iptables")
	check(t, openOnce())
}

// openLab makes the hosts, and a copy of the program that their root directories can link to.
func openLab() error {
	program, err := os.ReadFile(filepath.Join(checkout, "bin/rollcall"))
	if err != nil {
		return fmt.Errorf("%w: run make build", err)
	}
	if err := os.WriteFile(filepath.Join(labDir, "rollcall"), program, 0o700); err != nil {
		return err
	}

	l, err := lab.Open(hostCount, filepath.Join(labDir, "hosts"))
	if err != nil {
		return err
	}
	for _, host := range l.Hosts {
		freeHosts <- host
	}
	return nil
}

// A machine runs one way in a network namespace and a root directory of its own. So absolute paths
// work as the text gives them, and the process finds no file or socket of the real machine.
type machine struct {
	*localcluster.Process
	Addr string // at which the visitor reaches it

	t        *testing.T
	host     *lab.Host
	root     string
	isAgent  bool
	settings settings
}

func newMachine(t *testing.T) *machine {
	host := <-freeHosts
	t.Cleanup(func() { freeHosts <- host })

	root := t.TempDir()
	check(t, os.Link(filepath.Join(labDir, "rollcall"), filepath.Join(root, "rollcall")))

	process := clustertest.NewProcess(t, "rollcall")
	process.Launch = func(cmd *exec.Cmd) error {
		cmd.SysProcAttr.Chroot = root
		return host.Launch(cmd)
	}
	return &machine{Process: process, Addr: host.Addr, t: t, host: host, root: root}
}

// start starts a way and waits until it serves. It returns false if the process exits instead.
func (m *machine) start(w way) bool {
	cmd := exec.Command("/rollcall", w.args...)
	cmd.Dir = "/"
	for name, value := range m.supply(w) {
		cmd.Env = append(cmd.Env, name+"="+value)
	}

	m.isAgent = w.isAgent()
	check(m.t, m.Start(cmd))

	testenv.Eventually(m.t, startTimeout, "the process serves or exits", func() bool {
		return m.ExitError() != nil || m.isServing()
	})
	return m.ExitError() == nil
}

func (m *machine) mustStart(w way) {
	if !m.start(w) {
		m.t.Fatal(m.ExitError())
	}
}

func (m *machine) readLog() string {
	log, err := os.ReadFile(m.LogFile)
	check(m.t, err)
	return string(log)
}

func (m *machine) awaitLog(text string) {
	testenv.Eventually(m.t, startTimeout, "the log has "+text, func() bool { return strings.Contains(m.readLog(), text) })
}

// isServing reports whether the process responds to its own machine. It has opened all its ports by then.
func (m *machine) isServing() bool {
	addr := cmp.Or(m.settings["http-addr"], "127.0.0.1:7700")
	if m.isAgent {
		addr = cmp.Or(m.settings["consul-addr"], "127.0.0.1:8500")
	}

	conn, err := m.dialInside(addr)
	if err != nil {
		return false
	}
	defer conn.Close()

	_ = conn.SetDeadline(time.Now().Add(time.Second))
	fmt.Fprint(conn, "GET /healthz HTTP/1.0\r\nHost: localhost\r\n\r\n")
	_, err = conn.Read(make([]byte, 1))
	return err == nil
}

func (m *machine) dialInside(addr string) (conn net.Conn, err error) {
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", m.PID()))
	if err != nil {
		return nil, err
	}
	defer namespace.Close()

	var dialing sync.WaitGroup
	dialing.Go(func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			conn, err = net.Dial("tcp4", addr)
		}
	})
	dialing.Wait()
	return conn, err
}

// A listener is a socket that waits for connections or packets.
type listener struct {
	isTCP bool
	addr  netip.AddrPort
}

// listeners returns what listens in the machine's namespace, from the tables of proc_net(5).
func (m *machine) listeners() (all []listener) {
	const listening, unconnected = "0A", "07"

	for table, state := range map[string]string{"tcp": listening, "tcp6": listening, "udp": unconnected, "udp6": unconnected} {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", m.PID(), table))
		if err != nil && strings.HasSuffix(table, "6") {
			continue // a kernel without IPv6
		}
		check(m.t, err)

		for line := range strings.Lines(string(text)) {
			if fields := strings.Fields(line); fields[3] == state {
				all = append(all, listener{isTCP: state == listening, addr: m.parseSocketAddr(fields[1])})
			}
		}
	}
	return all
}

// parseSocketAddr reads ADDRESS:PORT in hex. The address consists of 32-bit words in the machine's byte order.
func (m *machine) parseSocketAddr(text string) netip.AddrPort {
	words, portText, _ := strings.Cut(text, ":")
	port, err := strconv.ParseUint(portText, 16, 16)
	check(m.t, err)

	var bytes []byte
	for ; words != ""; words = words[8:] {
		word, err := strconv.ParseUint(words[:8], 16, 32)
		check(m.t, err)
		bytes = binary.NativeEndian.AppendUint32(bytes, uint32(word))
	}

	ip, _ := netip.AddrFromSlice(bytes)
	return netip.AddrPortFrom(ip.Unmap(), uint16(port))
}
