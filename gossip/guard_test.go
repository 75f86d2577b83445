package gossip

import (
	"encoding/binary"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
)

// openStreams opens n streams from host i to the first node, and sends only the label.
func (c *cluster) openStreams(i, n int) (streams []net.Conn) {
	c.t.Helper()
	host := c.net.Transport(addr(i))
	for range n {
		conn, err := host.DialTimeout(addr(1), time.Second)
		if err == nil {
			err = memberlist.AddLabelHeaderToStream(conn, Label)
		}
		if err != nil {
			c.t.Fatal(err)
		}
		streams = append(streams, conn)
		synctest.Wait()
	}
	return streams
}

func countOpen(streams []net.Conn) (n int) {
	for _, conn := range streams {
		if conn.SetDeadline(time.Time{}) == nil { // fails on a pipe with a closed end
			n++
		}
	}
	return n
}

func TestStalledStreamsAreLimitedAndLockNobodyOut(t *testing.T) {
	for _, encryption := range []Encryption{{}, modePermit, modeRequire} {
		bubble(t, func(t *testing.T) {
			c := newCluster(t)
			defer c.close()
			_, log := c.startWith(1, Config{Encryption: encryption})
			slow, stalled := c.openStreams(3, 1), c.openStreams(10, 2*maxStreams)
			if n := countOpen(stalled); n != maxStreamsPerSource {
				t.Errorf("one source has %d streams", n)
			}
			for i := 11; i < 20; i++ {
				stalled = append(stalled, c.openStreams(i, maxStreamsPerSource)...)
			}
			if countOpen(stalled) != maxStreams-1 || countOpen(slow) != 1 {
				t.Errorf("busy sources have %d streams, the slow peer %d", countOpen(stalled), countOpen(slow))
			}
			n2, _ := c.startWith(2, Config{Encryption: encryption})
			if err := n2.Join(addr(1)); err != nil {
				t.Error(err)
			}
			if n := log.count("level=WARN") + log.count("level=ERROR"); n != 1 {
				t.Errorf("%d warnings, want 1", n)
			}
		})
	}
}

func TestOversizedStreamIsCutOff(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t)
		defer c.close()
		c.startWith(1, Config{Encryption: modeRequire})
		message := make([]byte, 2*maxStreamBytes)
		message[0], message[streamHeader] = 10, 1 // encrypted, version 1
		binary.BigEndian.PutUint32(message[1:], uint32(len(message)))
		if n, _ := c.openStreams(2, 1)[0].Write(message); n != maxStreamBytes-labelHeader {
			t.Errorf("the node read %d bytes", n)
		}
	})
}
