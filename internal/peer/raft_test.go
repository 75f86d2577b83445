package peer

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/peer/peertest"
)

// transport runs Raft's own transport on a port, and answers all requests.
func transport(t *testing.T, p *Port) *raft.NetworkTransport {
	trans := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  p.RaftLayer(),
		MaxPool: 2,
		Timeout: time.Minute,
		Logger:  hclog.NewNullLogger(),
	})
	done := make(chan struct{})
	go func() {
		for {
			select {
			case rpc := <-trans.Consumer():
				rpc.Respond(&raft.AppendEntriesResponse{Success: true, LastLog: 7}, nil)
			case <-done:
				return
			}
		}
	}()
	t.Cleanup(func() {
		close(done)
		if err := trans.Close(); err != nil {
			t.Error(err)
		}
	})
	return trans
}

func appendEntries(trans *raft.NetworkTransport, to *Port, id Identity) error {
	target := raft.ServerAddress(RaftAddress(id.ServerID(), to.Addr()))
	var resp raft.AppendEntriesResponse
	err := trans.AppendEntries(raft.ServerID(id.ServerID()), target, &raft.AppendEntriesRequest{Term: 1}, &resp)
	if err == nil && resp.LastLog != 7 {
		return errors.New("another answer than was given")
	}
	return err
}

func TestRaftTransport(t *testing.T) {
	_, n1, n2 := pair(t)
	from := transport(t, n1)
	transport(t, n2)
	if want := identity("n1").ServerID() + "@" + n1.Addr(); string(from.LocalAddr()) != want {
		t.Errorf("local address %s, want %s", from.LocalAddr(), want)
	}
	for range 3 {
		if err := appendEntries(from, n2, identity("n2")); err != nil {
			t.Fatal(err)
		}
	}
	if open := n2.raft.conns.count(); open != 1 {
		t.Errorf("%d connections for three calls in a row", open)
	}
	wiped := Identity{Node: "n2", Incarnation: "before"}
	if err := appendEntries(from, n2, wiped); err == nil || !strings.Contains(err.Error(), "n2/before") {
		t.Errorf("the incarnation before: %v", err)
	}
}

func TestRaftIsRefused(t *testing.T) {
	m, n1, n2 := pair(t)
	address := raft.ServerAddress(RaftAddress(identity("n2").ServerID(), n2.Addr()))
	dial := func(p *Port) error {
		conn, err := p.RaftLayer().Dial(address, time.Minute)
		if err == nil {
			_ = conn.Close()
		}
		return err
	}
	if err := dial(n1); err == nil || !strings.Contains(err.Error(), "is not running") {
		t.Errorf("before Raft runs there: %v", err)
	}
	n2.RaftLayer()
	fresh := open(t, m.Host("h3"), Identity{Node: "n3", Incarnation: "x"})
	if err := dial(fresh); err == nil || !strings.Contains(err.Error(), "no cluster") {
		t.Errorf("without a cluster: %v", err)
	}
	foreign := open(t, m.Host("h4"), Identity{Node: "n4", Incarnation: "x", ClusterID: "other"})
	if err := dial(foreign); err == nil || !strings.Contains(err.Error(), "other") {
		t.Errorf("of another cluster: %v", err)
	}
	if _, err := n1.RaftLayer().Dial("h2:1", time.Second); err == nil {
		t.Error("dialled an address that names no server")
	}
}

func TestDropRaft(t *testing.T) {
	_, n1, n2 := pair(t)
	from := transport(t, n1)
	transport(t, n2)
	n2.HandleCall("echo", echoCall)
	call := func() error { return appendEntries(from, n2, identity("n2")) }
	if err := call(); err != nil {
		t.Fatal(err)
	}
	n2.DropRaft(true)
	for range 2 { // first on the pooled connection, then on a new one
		if err := call(); err == nil {
			t.Error("Raft is answered while its traffic is dropped")
		}
	}
	if _, err := n2.RaftLayer().Dial("n1/x@h1:1", time.Second); !errors.Is(err, ErrRaftDropped) {
		t.Errorf("dials while it drops: %v", err)
	}
	if err := n1.Call(t.Context(), n2.Addr(), "", "echo", 1, nil); err != nil {
		t.Errorf("calls are not Raft's: %v", err)
	}
	n2.DropRaft(false)
	if err := call(); err != nil {
		t.Errorf("after the drop: %v", err)
	}
}

func TestRaftLayerCloseEndsAccept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, n1, n2 := pair(t)
		layer := n1.RaftLayer()
		ended := make(chan error)
		go func() {
			_, err := layer.Accept()
			ended <- err
		}()
		synctest.Wait()
		if err := layer.Close(); err != nil {
			t.Fatal(err)
		}
		if err := <-ended; !errors.Is(err, ErrClosed) {
			t.Errorf("got %v", err)
		}
		if _, err := layer.Dial("n2/x@h2:1", time.Second); !errors.Is(err, ErrClosed) {
			t.Errorf("dial: %v", err)
		}
		n1.HandleCall("echo", echoCall)
		if err := n2.Call(t.Context(), n1.Addr(), "", "echo", 1, nil); err != nil {
			t.Errorf("the port was closed with the layer: %v", err)
		}
	})
}

func TestRaftConnectionsThatNobodyAcceptsAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, n1, n2 := pair(t)
		n2.RaftLayer()
		address := raft.ServerAddress(RaftAddress(identity("n2").ServerID(), n2.Addr()))
		conn, err := n1.RaftLayer().Dial(address, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("got %v", err)
		}
	})
}

// raftPair returns both ends of a connection of Raft.
func raftPair(t *testing.T) (m *peertest.Memory, dialled, served net.Conn) {
	t.Helper()
	m, n1, n2 := pair(t)
	layer := n2.RaftLayer()
	accepted := make(chan net.Conn, 1)
	go func() {
		conn, err := layer.Accept()
		if err != nil {
			t.Error(err)
		}
		accepted <- conn
	}()
	dialled, err := n1.RaftLayer().Dial(raft.ServerAddress(RaftAddress(identity("n2").ServerID(), n2.Addr())), time.Second)
	if err != nil {
		t.Fatal(err)
	}
	return m, dialled, <-accepted
}

// TestSlowRequestOfRaftArrives: a request may take far longer than its deadline, as
// long as some bytes are transferred.
func TestSlowRequestOfRaftArrives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, dialled, served := raftPair(t)
		const size = 4 << 20
		began := time.Now()
		go func() {
			buffer := make([]byte, 64<<10)
			for left := size; left > 0; {
				<-time.After(time.Second)
				n, err := served.Read(buffer[:min(left, len(buffer))])
				if err != nil {
					t.Errorf("with %d bytes left: %v", left, err)
					return
				}
				left -= n
			}
			_, _ = served.Write([]byte{7})
		}()
		_ = dialled.SetDeadline(time.Now().Add(5 * time.Second))
		if n, err := dialled.Write(make([]byte, size)); n != size || err != nil {
			t.Fatal(n, err)
		}
		var answer [1]byte
		if _, err := io.ReadFull(dialled, answer[:]); err != nil || answer[0] != 7 {
			t.Fatalf("after %v: %v", time.Since(began), err)
		}
	})
}

// TestFrozenRequestOfRaftEnds: if no byte is transferred any more, both ends give up
// soon, however much time Raft allows for a snapshot. Raft would do nothing else in
// that time.
func TestFrozenRequestOfRaftEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, dialled, served := raftPair(t)
		ended := make(chan time.Duration, 2)
		began := time.Now()
		go func() {
			buffer := make([]byte, 64<<10)
			if _, err := io.ReadFull(served, buffer); err != nil {
				t.Error(err)
			}
			m.Cut("h1", "h2")
			if _, err := io.Copy(io.Discard, served); err == nil {
				t.Error("a request that was cut short is said to be whole")
			}
			m.Heal("h1", "h2")
			if n, err := served.Read(buffer); err == nil {
				t.Errorf("%d bytes of the rest are taken for another request", n)
			}
			ended <- time.Since(began)
		}()
		go func() {
			_ = dialled.SetDeadline(time.Now().Add(5 * time.Hour))
			_, _ = dialled.Write(make([]byte, 4<<20))
			if _, err := dialled.Read(make([]byte, 1)); err == nil {
				t.Error("there was an answer")
			}
			ended <- time.Since(began)
		}()
		for range 2 {
			if took := <-ended; took > 2*writeTimeout {
				t.Errorf("given up after %v", took)
			}
		}
	})
}

// TestRaftMayBeSilentBetweenRequests: connections stay open in a pool until the next
// request.
func TestRaftMayBeSilentBetweenRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, dialled, served := raftPair(t)
		for range 3 {
			go func() { _, _ = dialled.Write([]byte{1}) }()
			if _, err := served.Read(make([]byte, 100)); err != nil {
				t.Fatal(err)
			}
			if _, err := served.Write([]byte{2}); err != nil {
				t.Fatal(err)
			}
			if _, err := dialled.Read(make([]byte, 100)); err != nil {
				t.Fatal(err)
			}
			<-time.After(24 * time.Hour)
		}
	})
}
