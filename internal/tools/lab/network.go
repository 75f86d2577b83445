//go:build linux

package lab

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// A rule of iptables is removed by its own text, so several faults can be active on one
// host at the same time.

// Undo takes one fault back. It may be called only once.
type Undo func() error

// change runs a command on the host, and returns an Undo that runs the opposite command.
func (h *Host) change(command, opposite string) (Undo, error) {
	if err := h.namespace.runCommands(command); err != nil {
		return nil, err
	}
	return func() error { return h.namespace.runCommands(opposite) }, nil
}

// addRule adds a rule of iptables to the host.
func (h *Host) addRule(text string, args ...any) (Undo, error) {
	text = fmt.Sprintf(text, args...)
	return h.change("iptables -w -A "+text, "iptables -w -D "+text)
}

// DropFrom drops all packets to the host that come from an address or network.
func (h *Host) DropFrom(from string) (Undo, error) { return h.addRule("INPUT -s %s -j DROP", from) }

// DropTo drops all packets that the host sends to an address or network.
func (h *Host) DropTo(to string) (Undo, error) { return h.addRule("OUTPUT -d %s -j DROP", to) }

// LosePackets drops a random share of the packets that come from a network.
func (h *Host) LosePackets(from string, share float64) (Undo, error) {
	return h.addRule("INPUT -s %s -m statistic --mode random --probability %.3f -j DROP", from, share)
}

// RejectFrom answers every TCP segment from a network with a reset.
func (h *Host) RejectFrom(from string) (Undo, error) {
	return h.addRule("INPUT -s %s -p tcp -j REJECT --reject-with tcp-reset", from)
}

// Unplug takes the host's link down. Packets that go through the relay still pass.
func (h *Host) Unplug() (Undo, error) {
	return h.change("ip link set eth0 down", "ip link set eth0 up")
}

// UndoAll returns an Undo that calls all of them, the last one first.
func UndoAll(undos ...Undo) Undo {
	return func() (first error) {
		for _, undo := range slices.Backward(undos) {
			first = cmp.Or(first, undo())
		}
		return first
	}
}

// Delay says how the relay delays the packets of a host. Each packet waits for Base
// plus or minus a random part of Jitter, so packets overtake each other.
type Delay struct {
	Base, Jitter time.Duration
	Twice        float64 // share of the packets that are delivered twice, from 0 to 1
}

// maxDelayed is how many packets of one host can wait. The relay drops more, as a full
// queue does.
const maxDelayed = 4_096

// relayPackets delivers each packet of the host's TUN device when its delay is over, until
// the device is closed.
func (h *Host) relayPackets(hosts []*Host) {
	var waiting atomic.Int32
	for {
		packet := make([]byte, mtu+64)
		n, err := h.device.Read(packet)
		if err != nil {
			return
		}
		by := cmp.Or(h.delay.Load(), &Delay{})
		copies := int32(1)
		if rand.Float64() < by.Twice {
			copies = 2
		}
		for range min(copies, maxDelayed-waiting.Load()) {
			waiting.Add(1)
			jitter := time.Duration((2*rand.Float64() - 1) * float64(by.Jitter))
			time.AfterFunc(by.Base+jitter, func() {
				deliver(packet[:n], hosts)
				waiting.Add(-1)
			})
		}
	}
}

// deliver writes an IPv4 packet to the device of its destination. The last byte of the
// address is the host's number. A packet to any other address is dropped.
func deliver(packet []byte, hosts []*Host) {
	if len(packet) < 20 || packet[0]>>4 != 4 {
		return
	}
	if number := int(packet[19]); number >= 1 && number <= len(hosts) {
		_, _ = hosts[number-1].device.Write(packet)
	}
}

// mtu is the greatest size of a packet on every link, in bytes.
const mtu = 1500

// openTUN makes a TUN device in the namespace, from which this program reads packets.
// The device has no address. Packets carry the address of the host.
func (s *netNamespace) openTUN() (device *os.File, err error) {
	err = s.run(func() error {
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("open /dev/net/tun: %w", err)
		}
		request, _ := unix.NewIfreq("slow") // fails only if the name is too long
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
			unix.Close(fd)
			return fmt.Errorf("make a TUN device: %w", err)
		}
		device = os.NewFile(uintptr(fd), "tun")
		return runCommands(nil, fmt.Sprintf("ip link set slow mtu %d up", mtu))
	})
	return device, err
}

// DelayPackets sends the host's packets to the other hosts through the relay, which
// delays them. Packets to the host are not delayed.
func (h *Host) DelayPackets(by Delay, others ...*Host) (Undo, error) {
	h.delay.Store(&by)
	var undos []Undo
	for _, o := range others {
		if o == h {
			continue
		}
		route := fmt.Sprintf("%s/32 dev slow src %s", o.Addr, h.Addr)
		undo, err := h.change("ip route add "+route, "ip route del "+route)
		if err != nil {
			return nil, fmt.Errorf("%w (undone: %v)", err, UndoAll(undos...)())
		}
		undos = append(undos, undo)
	}
	return UndoAll(undos...), nil
}
