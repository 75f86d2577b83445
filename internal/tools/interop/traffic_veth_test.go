//go:build linux

package interop

import (
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// The addresses of the two ends of a veth.
const (
	hostsIP   = "10.77.0.1"
	serversIP = "10.77.0.2"
)

// veth is a network that leads to a namespace for servers. Unlike cables, it also cuts gossip.
type veth struct {
	t      testing.TB
	inside string // the prefix of a command that runs in that namespace
}

func startVeth(t testing.TB) *veth {
	if interfaces, err := net.Interfaces(); err != nil || len(interfaces) == 0 || interfaces[0].Flags&net.FlagUp != 0 {
		testenv.Missing(t, "a new network namespace, because it changes the firewall: run make bench-traffic")
	}
	holder := clustertest.StartProcess(t, "the servers' namespace", exec.Command("unshare", "--net", "sh", "-c", "echo ready; exec sleep infinity"))
	retry(t, patience, func() error {
		if holder.LogTail() != "ready" {
			return errors.New("unshare has created no namespace")
		}
		return nil
	})
	v := &veth{t, fmt.Sprintf("nsenter --net --target %d ", holder.PID())}
	v.run(fmt.Sprint("ip link add name uplink type veth peer name uplink netns ", holder.PID()))
	v.run("ip address add " + hostsIP + "/24 dev uplink")
	v.run(v.inside + "ip address add " + serversIP + "/24 dev uplink")
	v.runAtBothEnds("ip link set dev lo up")
	v.runAtBothEnds("ip link set dev uplink up")
	return v
}

func (v *veth) run(line string) {
	words := strings.Fields(line)
	if output, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
		v.t.Fatalf("%s: %v: %s", line, err, output)
	}
}

func (v *veth) runAtBothEnds(line string) {
	v.run(line)
	v.run(v.inside + line)
}

// launchServer starts cmd in the servers' namespace.
func (v *veth) launchServer(cmd *exec.Cmd) error {
	cmd.Args[0] = cmd.Path
	cmd.Args = append(strings.Fields(v.inside), cmd.Args...)
	cmd.Path, cmd.Err = exec.LookPath(cmd.Args[0])
	return cmd.Start()
}

func (v *veth) cut(how outage) {
	if how == refused {
		v.runAtBothEnds("iptables -A OUTPUT -o uplink -p tcp -j REJECT --reject-with tcp-reset")
	}
	v.runAtBothEnds("iptables -A INPUT -i uplink -j DROP")
}

func (v *veth) restore() { v.runAtBothEnds("iptables -F") }
