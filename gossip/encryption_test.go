package gossip

import (
	"bytes"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/goleak"

	"github.com/rollcall/rollcall/gossip/gossiptest"
)

// keysOf returns one key for each letter.
func keysOf(letters string) func() [][]byte {
	return func() (keys [][]byte) {
		for _, letter := range []byte(letters) {
			keys = append(keys, bytes.Repeat([]byte{letter}, 32))
		}
		return keys
	}
}

var (
	modePermit  = Encryption{Keys: keysOf("a"), AcceptPlain: true, SendPlain: true}
	modePrefer  = Encryption{Keys: keysOf("a"), AcceptPlain: true}
	modeRequire = Encryption{Keys: keysOf("a")}
)

// startWith opens node n<i> with config, and returns its log as well.
func (c *cluster) startWith(i int, config Config) (*Gossip, *journal) {
	c.t.Helper()
	log := new(journal)
	config.Join, config.Local.Node, config.Logger = c.join, nodeName(i), log.logger()
	if config.Transport == nil {
		config.Transport = c.net.Transport(addr(i))
	}
	g, err := Open(config)
	if err != nil {
		c.t.Fatal(err)
	}
	c.nodes[addr(i)] = g
	return g, log
}

func TestRollingRestartsEncryptAndRotate(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, addr(1), addr(2))
		defer c.close()
		c.start(1, addr(1))
		c.start(2, addr(2))
		for step, e := range []Encryption{{Keys: keysOf("")}, modePermit, modePrefer, modeRequire, {Keys: keysOf("ab")}, {Keys: keysOf("ba")}, {Keys: keysOf("b")}} {
			for i := 1; i <= 2; i++ {
				c.nodes[addr(i)].Close()
				_, log := c.startWith(i, Config{Encryption: e})
				pass(20 * time.Second)
				for _, g := range c.nodes {
					c.expect(g, time.Minute, everyone(2, StatusAlive))
				}
				if log.count("secret") > 0 {
					t.Errorf("step %d: n%d warns about secrets", step, i)
				}
			}
		}
	})
}

func TestBothSidesLogAMismatchOfKeysOnce(t *testing.T) {
	for name, test := range map[string]struct {
		sides [2]Encryption
		want  [2]string
	}{
		"another secret":         {[2]Encryption{modeRequire, {Keys: keysOf("b")}}, [2]string{warnOtherSecret, warnOtherSecret}},
		"another secret, prefer": {[2]Encryption{modePrefer, {Keys: keysOf("b")}}, [2]string{warnOtherSecret, warnOtherSecret}},
		"no secret":              {[2]Encryption{modeRequire, {}}, [2]string{warnPeerPlain, warnNoSecret}},
		"permit":                 {[2]Encryption{modeRequire, modePermit}, [2]string{warnPeerPlain, warnPermit}},
	} {
		for joined := 1; joined <= 2; joined++ {
			if name == "permit" && joined == 2 {
				continue // permit can read the request, and does not learn what became of its answer
			}
			bubble(t, func(t *testing.T) {
				c := newCluster(t, addr(joined))
				defer c.close()
				var logs [2]*journal
				for i, e := range test.sides {
					_, logs[i] = c.startWith(i+1, Config{Encryption: e})
				}
				pass(50 * time.Second)
				for i, log := range logs {
					c.expect(c.nodes[addr(i+1)], 0, nodeName(i+1)+"=alive")
					if got, all := log.count(test.want[i]), log.count("level=WARN")+log.count("level=ERROR"); got != 1 || all != 1 {
						t.Errorf("%s, joining n%d: n%d logged the cause %d times in %d warnings", name, joined, i+1, got, all)
					}
				}
			})
		}
	}
}

// A node that comes back with the wrong keys gets the packets that are meant for its
// predecessor.
func TestPacketsWithOtherKeysAreExplained(t *testing.T) {
	for _, test := range []struct {
		before, after Encryption
		want          string
	}{
		{modeRequire, Encryption{}, warnNoSecret},
		{modeRequire, Encryption{Keys: keysOf("b")}, warnOtherSecret},
		{Encryption{}, modeRequire, warnPeerPlain},
	} {
		bubble(t, func(t *testing.T) {
			c := newCluster(t, addr(1))
			defer c.close()
			n1, _ := c.startWith(1, Config{Encryption: test.before})
			n2, _ := c.startWith(2, Config{Encryption: test.before})
			c.expect(n1, time.Minute, everyone(2, StatusAlive))
			n2.Close()
			_, log := c.startWith(2, Config{Encryption: test.after})
			pass(50 * time.Second)
			c.expect(n1, 0, "n1=alive n2=dead")
			if got, raw := log.count(test.want), log.count("Decrypt packet")+log.count("Failed to decode"); got != 1 || raw != 0 {
				t.Errorf("%q was logged %d times, beside %d errors of memberlist", test.want, got, raw)
			}
		})
	}
}

func TestWarningsAboutManyHostsAreBounded(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var log journal
		mismatches := newMismatchLog(log.logger(), true)
		for range 2 {
			for i := range 200 {
				mismatches.explainLine("Decrypt packet failed: no installed keys could decrypt the message from=" + addr(i))
			}
			pass(warnInterval)
		}
		if got := log.count(warnOtherSecret); got != 2*maxMismatchLines {
			t.Errorf("%d lines in two minutes", got)
		}
	})
}

// damagingTransport changes the encryption version of what it sends to 0.
type damagingTransport struct{ *gossiptest.MemoryTransport }

func (d damagingTransport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	b[labelHeader] = 0
	return d.MemoryTransport.WriteToAddress(b, a)
}

func (d damagingTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	conn, err := d.MemoryTransport.DialAddressTimeout(a, timeout)
	return damagingConn{conn}, err
}

type damagingConn struct{ net.Conn }

func (c damagingConn) Write(b []byte) (int, error) {
	if len(b) > labelHeader { // the label is a write of its own
		damaged := append([]byte(nil), b...)
		damaged[streamHeader] = 0
		return c.Conn.Write(damaged)
	}
	return c.Conn.Write(b)
}

func TestADamagedEncryptionVersionIsDropped(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, addr(1))
		defer c.close()
		n1, log := c.startWith(1, Config{Encryption: modeRequire})
		n2, _ := c.startWith(2, Config{Encryption: modeRequire, Transport: damagingTransport{c.net.Transport(addr(2))}})
		// Without the guard, the last byte counts as more padding than the packet has bytes.
		if err := n2.list.SendBestEffort(n1.list.LocalNode(), []byte("longer than one block\xff")); err != nil {
			t.Fatal(err)
		}
		pass(10 * time.Second)
		c.expect(n1, 0, "n1=alive")
		if log.count(errOldEncryption.Error()) == 0 {
			t.Error("no stream was refused")
		}
	})
}

func TestEncryptionOnRealSockets(t *testing.T) {
	defer endsAll(t, goleak.IgnoreCurrent())
	open := func(node, bind string, join ...string) (*Gossip, error) {
		return Open(Config{Bind: bind, Advertise: "127.0.0.1", Join: join, Local: Local{Node: node}, Encryption: modeRequire})
	}
	a, err := open("a", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if _, err := open("b", a.Addr()); err == nil {
		t.Fatal("opened a port that is in use")
	}
	b, err := open("b", "127.0.0.1:0", a.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	for _, g := range []*Gossip{a, b} {
		newCluster(t).expect(g, time.Minute, "a=alive b=alive")
	}
}
