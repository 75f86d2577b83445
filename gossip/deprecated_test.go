package gossip

import (
	"testing"

	"github.com/hashicorp/memberlist"
)

func TestReleasedNamesOfTheTestNetworkWork(t *testing.T) {
	network := NewMemory()
	var from, to memberlist.NodeAwareTransport = network.Transport(addr(1)), network.Transport(addr(2))
	network.Cut(addr(1), addr(2))
	_, _ = from.WriteTo([]byte("lost"), addr(2))
	network.HealAll()
	_, _ = from.WriteTo([]byte("sent"), addr(2))
	if got := string((<-to.PacketCh()).Buf); got != "sent" {
		t.Errorf("got %q", got)
	}
}
