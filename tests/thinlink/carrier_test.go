//go:build deploy && linux

package thinlink_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// envIsolated is set in the copy of a test that runs in its own network namespace.
const envIsolated = "THINLINK_ISOLATED"

// rerunIsolated runs the test again in a new network namespace.
func rerunIsolated(t *testing.T) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.v", "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), envIsolated+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	must(t, cmd.Run())
}

// carrierScript gives loopback packets of the usual size, and the habit of a NAT: it forgets a
// connection after a minute of silence, and then drops its packets.
const carrierScript = `
ip link set lo up mtu 1500 gso_max_segs 1
iptables -A OUTPUT -m conntrack --ctstate INVALID -j DROP
echo 60 >/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_established
echo 0 >/proc/sys/net/netfilter/nf_conntrack_tcp_loose`

// startCarrier turns a new network namespace into the network of a mobile carrier.
func startCarrier(t *testing.T) {
	t.Helper()
	loopback, err := net.InterfaceByName("lo")
	must(t, err)
	if loopback.Flags&net.FlagUp != 0 {
		t.Fatalf("%s is set, but the network namespace is in use", envIsolated)
	}

	clustertest.Output(t, exec.CommandContext(t.Context(), "sh", "-ec", carrierScript))
}

// simCard counts the packets, in both directions, of the connections that one group of processes opens.
// Its number is the id of that group, and the mark of those connections.
type simCard uint32

const (
	firstCard simCard = 50_000
	// headerSize is the size of the headers of IPv4 and TCP, with timestamps.
	headerSize = 52
)

func (c simCard) chain() string { return fmt.Sprint("card", c) }

// insert has the card count the traffic of a process that has not started yet.
func (c simCard) insert(t *testing.T, process *localcluster.Process) {
	t.Helper()
	process.Launch = func(cmd *exec.Cmd) error {
		cmd.SysProcAttr.Credential = &syscall.Credential{Gid: uint32(c)}
		return cmd.Start()
	}

	iptables(t, "-N %s", c.chain())
	iptables(t, "-A %s", c.chain())
	iptables(t, "-A OUTPUT -p tcp --syn -m owner --gid-owner %d -j CONNMARK --set-mark %d", c, c)
	iptables(t, "-A OUTPUT -m connmark --mark %d -j %s", c, c.chain())
}

// cut silently drops the connections that are open now. New connections work.
func (c simCard) cut(t *testing.T) {
	t.Helper()
	iptables(t, "-I OUTPUT -p tcp --syn -m owner --gid-owner %d -j ACCEPT", c)
	iptables(t, "-A %s -j DROP", c.chain())
}

// traffic is what a card has counted.
type traffic struct{ packets, bytes int }

func (u traffic) payload() int { return u.bytes - headerSize*u.packets }

// takeTraffic returns the traffic since the last call.
func (c simCard) takeTraffic(t *testing.T) traffic {
	t.Helper()
	listing := iptables(t, "-L %s -Z -nvx", c.chain())
	firstRule := strings.Fields(strings.Split(listing, "\n")[2])

	packets, err := strconv.Atoi(firstRule[0])
	must(t, err)
	bytes, err := strconv.Atoi(firstRule[1])
	must(t, err)
	return traffic{packets: packets, bytes: bytes}
}

func iptables(t *testing.T, format string, args ...any) string {
	t.Helper()
	words := strings.Fields("-t mangle " + fmt.Sprintf(format, args...))
	return clustertest.Output(t, exec.CommandContext(t.Context(), "iptables", words...))
}
