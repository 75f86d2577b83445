package gossiptest

import (
	"testing"
	"testing/synctest"
	"time"
)

const addrA, addrB = "10.0.0.1:7702", "10.0.0.2:7702"

// arrives sends a packet and says whether it has arrived.
func arrives(from, to *MemoryTransport) bool {
	_, _ = from.WriteTo([]byte("x"), to.addr.String())
	select {
	case <-to.PacketCh():
		return true
	default:
		return false
	}
}

func TestMemoryLosesPackets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMemory()
		a, b := m.Transport(addrA), m.Transport(addrB)
		m.CutOneWay(addrA, addrB)
		if arrives(a, b) || !arrives(b, a) {
			t.Error("a cut one way is none, or cuts both")
		}
		if conn, err := b.DialTimeout(addrA, time.Second); err == nil {
			conn.Close()
			t.Error("dialled, though no answer can come")
		}
		m.Heal(addrA, addrB)
		m.Lose(func(from, _ string) bool { return from == addrB })
		if !arrives(a, b) || arrives(b, a) {
			t.Error("other packets were lost than were to be")
		}
		m.Lose(nil)
		if !arrives(b, a) {
			t.Error("a packet was lost, though none was to be")
		}
	})
}
