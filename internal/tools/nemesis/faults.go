//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/tools/lab"
)

// fault is one way to break a cluster. Its inject function returns a description of
// what it did. Two faults may be active at the same time.
type fault struct {
	name   string
	about  string
	least  time.Duration // least duration, if it is more than that of every fault
	inject func(ctx context.Context, in *injection) (what string)
}

// beyondTTL is longer than every TTL. It is the least duration of faults during which
// no lease can be renewed: a cluster that trusted its own clock would then end all
// leases.
const beyondTTL = steadyTTL + time.Second

// faults are all faults, in the order of --scenarios list.
var faults = []fault{
	{"kill", "kill -9 of one node", 0, onVictim("kill %s", killNode)},
	{"killall", "kill -9 of all nodes at once", 0, killAllNodes},
	{"restart", "one node is stopped by SIGTERM and started again", 0, onVictim("stop %s", restartNode)},
	{"pause", "SIGSTOP of one node", 0, onVictim("pause %s", pauseNode)},
	{"freeze", "SIGSTOP of all nodes at once", beyondTTL, pauseAllNodes},
	{"partition", "one node and the others do not reach each other; clients reach all", 0, onVictim("cut off %s", cutOffFrom(lab.Peers))},
	{"split", "no node reaches any other; clients reach all", beyondTTL, splitAllNodes},
	{"isolate", "one node reaches neither other nodes nor clients", 0, onVictim("isolate %s", cutOffFrom(network))},
	{"oneway", "packets between one node and the others are lost in one direction", 0, cutOneWay},
	{"partial", "two nodes do not reach each other; all others reach both", 0, cutTwoNodes},
	{"loss", "10 % to 30 % of the packets between nodes are lost", 0, losePackets},
	{"delay", "packets between nodes take 30 to 70 ms, overtake each other, and some arrive twice", 0, delayPackets},
	{"reset", "one node answers every TCP segment from other nodes with a reset", 0, onVictim("resets from %s", resetConnections)},
	{"unplug", "the link of one node goes down and up", 0, onVictim("unplug %s", unplugNode)},
	{"cpu", "one node gets 5 % to 20 % of a processor", 0, limitProcessor},
	{"files", "one node can open no more files", 0, limitFiles},
	{"flood", "thousands of connections to one node that send nothing, or no HTTP", 0, onVictim("3000 connections to %s", floodNode)},
	{"slow", "a hundred clients of one node that ask for watches and lists and do not read them", 0, onVictim("slow readers of %s", openSlowReaders)},
	{"transfer", "leadership is transferred over and over", 0, transferLeadership},
}

// injection collects what the faults of one scenario have done to the cluster.
type injection struct {
	*cluster
	down  []*lab.Host // nodes that a fault has stopped or paused
	undos []lab.Undo
	err   error

	leader     *lab.Host      // when the scenario began, or when pickVictim last asked
	victim     *lab.Host      // the last one picked
	removed    *lab.Host      // by the operator, so it exits with an error
	afterwards []func() error // complete the actions when the faults are healed
}

// pickVictim returns the node for the next fault, and a name for it that says whether it
// leads. In three of five cases it is the leader.
func (in *injection) pickVictim(ctx context.Context) (h *lab.Host, name string) {
	ctx, cancel := context.WithTimeout(ctx, 50*time.Millisecond) // a paused node must not delay the next fault
	defer cancel()
	in.victim, in.leader = in.hosts[in.random.IntN(len(in.hosts))], cmp.Or(in.findLeader(ctx), in.leader)
	if in.random.IntN(5) < 3 && in.leader != nil || in.victim == in.leader {
		in.victim = in.leader
		return in.victim, in.victim.Name + " (leader)"
	}
	return in.victim, in.victim.Name
}

// onVictim returns the inject function of a fault that hits one node. The description takes
// the name of the node as %s.
func onVictim(description string, hit func(context.Context, *injection, *lab.Host)) func(context.Context, *injection) string {
	return func(ctx context.Context, in *injection) string {
		h, name := in.pickVictim(ctx)
		hit(ctx, in, h)
		return fmt.Sprintf(description, name)
	}
}

// add records the result of one step of a fault.
func (in *injection) add(undo lab.Undo, err error) {
	if in.err = errors.Join(in.err, err); err == nil {
		in.undos = append(in.undos, undo)
	}
}

// heal takes all faults back, the last one first, and then completes the actions.
func (in *injection) heal() error {
	err := lab.UndoAll(in.undos...)()
	for _, complete := range in.afterwards {
		err = errors.Join(err, complete())
	}
	return err
}

// claim reserves nodes, so that no other fault stops or starts them. It returns those
// that were not reserved already.
func (in *injection) claim(hosts ...*lab.Host) []*lab.Host {
	free := without(hosts, in.down...)
	in.down = append(in.down, free...)
	return free
}

func without(hosts []*lab.Host, omit ...*lab.Host) []*lab.Host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h *lab.Host) bool { return slices.Contains(omit, h) })
}

// stop ends the nodes at the same time, and starts them again when the faults are healed.
func (in *injection) stop(end func(*lab.Host), hosts ...*lab.Host) {
	var ending sync.WaitGroup
	for _, h := range in.claim(hosts...) {
		ending.Go(func() { end(h) })
		in.add(in.nodeOn(h).Start, nil)
	}
	ending.Wait()
}

func (in *injection) terminate(h *lab.Host) {
	if code := h.Stop(30 * time.Second); code != 0 && h != in.removed {
		in.caller.ledger.addFinding(fell, "%s stopped with exit code %d", h.Name, code)
	}
}

func (in *injection) pause(hosts ...*lab.Host) {
	for _, h := range in.claim(hosts...) {
		h.Pause()
		in.add(func() error { h.Resume(); return nil }, nil)
	}
}

// runClients runs n clients, whose context ends when the faults are healed.
func (in *injection) runClients(ctx context.Context, n int, run func(ctx context.Context, i int)) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() { run(ctx, i) })
	}
	in.add(func() error { cancel(); running.Wait(); return nil }, nil)
}

func killNode(_ context.Context, in *injection, h *lab.Host) { in.stop((*lab.Host).Kill, h) }

func killAllNodes(_ context.Context, in *injection) string {
	in.stop((*lab.Host).Kill, in.hosts...)
	return "kill all"
}

func restartNode(_ context.Context, in *injection, h *lab.Host) { in.stop(in.terminate, h) }

func pauseNode(_ context.Context, in *injection, h *lab.Host) { in.pause(h) }

func pauseAllNodes(_ context.Context, in *injection) string {
	in.pause(in.hosts...)
	return "pause all"
}

func limitProcessor(ctx context.Context, in *injection) string {
	h, name := in.pickVictim(ctx)
	share := 0.05 + 0.15*in.random.Float64()
	in.add(h.LimitProcessor(share))
	return fmt.Sprintf("%.0f %% of a processor for %s", 100*share, name)
}

func limitFiles(ctx context.Context, in *injection) string {
	h, name := in.pickVictim(ctx)
	what := "no more files for " + name
	undo, err := h.LimitFiles(2)
	if errors.Is(err, os.ErrNotExist) { // another fault has stopped the process
		return what + " (not there)"
	}
	in.add(undo, err)
	in.openConnections(ctx, h, 200)
	return what
}

func transferLeadership(ctx context.Context, in *injection) string {
	in.runClients(ctx, 1, func(ctx context.Context, _ int) {
		for i, nodes := 0, in.Endpoints(); ctx.Err() == nil; i++ {
			in.caller.ask(ctx, nodes[i%len(nodes)], request{method: "POST", path: "/v1/cluster/transfer", within: 3 * time.Second})
			backoff.Sleep(ctx, 700*time.Millisecond)
		}
	})
	return "transfers"
}

// network contains every address of a lab, including that of the clients.
const network = "10.199.0.0/24"

func cutOffFrom(addresses string) func(context.Context, *injection, *lab.Host) {
	return func(_ context.Context, in *injection, h *lab.Host) {
		in.add(h.DropFrom(addresses))
		in.add(h.DropTo(addresses))
	}
}

func splitAllNodes(_ context.Context, in *injection) string {
	for _, h := range in.hosts {
		in.add(h.DropFrom(lab.Peers))
	}
	return "cut all from each other"
}

func cutOneWay(ctx context.Context, in *injection) string {
	h, name := in.pickVictim(ctx)
	if in.random.IntN(2) == 0 {
		in.add(h.DropFrom(lab.Peers))
		return "deafen " + name
	}
	in.add(h.DropTo(lab.Peers))
	return "mute " + name
}

func cutTwoNodes(ctx context.Context, in *injection) string {
	h, name := in.pickVictim(ctx)
	others := without(in.hosts, h)
	other := others[in.random.IntN(len(others))]
	in.add(h.DropFrom(other.Addr))
	in.add(other.DropFrom(h.Addr))
	return "cut " + name + " from " + other.Name
}

func losePackets(_ context.Context, in *injection) string {
	share := 0.1 + 0.2*in.random.Float64()
	for _, h := range in.hosts {
		in.add(h.LosePackets(lab.Peers, share))
	}
	return fmt.Sprintf("lose %.0f %%", 100*share)
}

func delayPackets(_ context.Context, in *injection) string {
	by := lab.Delay{Base: 50 * time.Millisecond, Jitter: 20 * time.Millisecond, Twice: 0.05}
	for _, h := range in.hosts {
		in.add(h.DelayPackets(by, in.hosts...))
	}
	return "delay by 50 ms"
}

func resetConnections(_ context.Context, in *injection, h *lab.Host) { in.add(h.RejectFrom(lab.Peers)) }

func unplugNode(_ context.Context, in *injection, h *lab.Host) { in.add(h.Unplug()) }

// floodTexts are what the connections of a flood send: nothing, half a request, or no
// HTTP at all.
var floodTexts = []string{
	"", "GET /v1/alive HTTP/1.1\r\nHost: 10.1", "POST /v1/leases/x/heartbeat HTTP/1.1\r\nContent-Length: 900000000\r\n\r\n{",
	"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", "GET / HTTP/9.9\r\n\r\n\r\n", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
}

// openConnections opens n connections to a node and holds them until the faults are
// healed. If the node closes one, it opens another after 100 ms.
func (in *injection) openConnections(ctx context.Context, h *lab.Host, n int) {
	in.runClients(ctx, n, func(ctx context.Context, i int) {
		for ctx.Err() == nil {
			sendText(ctx, net.Dialer{}, h, floodTexts[i%len(floodTexts)], func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })
			backoff.Sleep(ctx, 100*time.Millisecond)
		}
	})
}

// sendText opens a connection to a node and sends a text. It closes the connection when
// hold returns or ctx ends.
func sendText(ctx context.Context, dial net.Dialer, h *lab.Host, text string, hold func(net.Conn)) {
	dial.Timeout = 2 * time.Second
	conn, err := dial.DialContext(ctx, "tcp", httpAddr(h))
	if err != nil {
		return
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	if _, err := io.WriteString(conn, text); err == nil {
		hold(conn)
	}
}

func floodNode(ctx context.Context, in *injection, h *lab.Host) { in.openConnections(ctx, h, 3_000) }

// slowReaders is the number of watches, and of connections with lists, that nobody
// reads.
const slowReaders = 50

// openSlowReaders sends requests and does not read the responses. The receive buffers are
// as small as possible, so that the node soon cannot write.
func openSlowReaders(ctx context.Context, in *injection, h *lab.Host) {
	texts := []string{
		strings.Repeat("GET "+wire.PathAlive+"?limit=1000 HTTP/1.1\r\nHost: "+h.Addr+"\r\n\r\n", 100),
		"GET " + wire.PathWatch + "?after=1 HTTP/1.1\r\nHost: " + h.Addr + "\r\nAccept: " + wire.TypeEvents + "\r\n\r\n",
	}
	dial := net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 2048) })
	}}
	in.runClients(ctx, 2*slowReaders, func(ctx context.Context, i int) {
		sendText(ctx, dial, h, texts[i%2], func(net.Conn) { <-ctx.Done() })
	})
}
