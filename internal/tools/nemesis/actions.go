//go:build linux

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/lab"
	"github.com/rollcall/rollcall/raftstore"
)

// actions are an operator's routine. They run in the background, so that a fault can interrupt them.
var actions = []fault{
	{"bounce", "one node is stopped by SIGTERM and started again at once", 0, bounceNode},
	{"handover", "leadership is transferred to a named node: the one that a fault has just hit, if any", 0, handOver},
	{"add", "a new node joins, and is removed after the faults", 0, addNode},
	{"remove", "one node is removed, and joins with an empty disk after the faults", 0, onVictim("remove %s", removeNode)},
	{"backup", "backups of one node are taken and verified", 0, onVictim("back up %s", takeBackups)},
	{"compact", "23 MiB of mail are sent and expire, so that the nodes compact their files", 0, causeCompaction},
	{"reload", "all nodes reload a changed configuration file", 0, reloadNodes},
}

// upgrade is the action with which a run from the last release begins, once for each node.
var upgrade = fault{name: "upgrade", inject: upgradeNode}

// operate sends an operator's request, which may fail or be refused during a fault.
func (in *injection) operate(ctx context.Context, h *lab.Host, method, path string, body any) (a answer) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	a.err = in.caller.exchange(ctx, "http://"+httpAddr(h), request{method: method, path: path, body: body}, &a)
	return a
}

// operateBeside sends a request about h to another node, in the background.
func (in *injection) operateBeside(ctx context.Context, h *lab.Host, method, path string) {
	others := without(in.hosts, h)
	via := others[in.random.IntN(len(others))]
	in.runClients(ctx, 1, func(ctx context.Context, _ int) { in.operate(ctx, via, method, path, nil) })
}

// bounce restarts a node, unless a fault has stopped or paused it.
func (in *injection) bounce(h *lab.Host) {
	for _, h := range in.claim(h) {
		started := make(chan error, 1)
		go func() {
			in.terminate(h)
			started <- in.nodeOn(h).Start()
		}()
		in.afterwards = append(in.afterwards, func() error { return <-started })
	}
}

func bounceNode(ctx context.Context, in *injection) string {
	h, name := in.pickVictim(ctx)
	if running := without(in.hosts, in.down...); len(running) > 0 && !slices.Contains(running, h) {
		h = running[in.random.IntN(len(running))]
		name = h.Name
	}
	in.bounce(h)
	return "bounce " + name
}

// upgradeNode upgrades the leader last, as the manual advises.
func upgradeNode(_ context.Context, in *injection) string {
	outdated := without(in.outdated(), in.down...)
	if len(outdated) == 0 {
		return "no upgrade"
	}
	if len(outdated) > 1 {
		outdated = without(outdated, in.leader)
	}
	h := outdated[in.random.IntN(len(outdated))]
	in.nodeOn(h).Binary = in.program
	in.bounce(h)
	return "upgrade " + h.Name
}

// outdated returns the hosts that do not run the binary under test yet.
func (s *cluster) outdated() []*lab.Host {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(h *lab.Host) bool { return s.nodeOn(h).Binary == s.program })
}

func handOver(ctx context.Context, in *injection) string {
	h := in.victim
	if h == nil {
		h = in.hosts[in.random.IntN(len(in.hosts))]
	}
	in.operateBeside(ctx, h, http.MethodPost, wire.PathTransfer+"?to="+h.Name)
	return "transfer to " + h.Name
}

func addNode(ctx context.Context, in *injection) string {
	n := in.newcomer
	in.err = errors.Join(in.err, n.Start())
	in.afterwards = append(in.afterwards, func() error {
		if !backoff.Poll(ctx, pollEvery, recoverLimit, func() bool { return in.CheckReady(ctx, n) == nil }) {
			return fmt.Errorf("%s has not joined: %s", n.ID, n.LogTail())
		}
		return in.completeRemoval(ctx, n)
	})
	return "add " + n.ID
}

func removeNode(ctx context.Context, in *injection, h *lab.Host) {
	in.removed = h
	in.operateBeside(ctx, h, http.MethodDelete, wire.PathNodes+"/"+h.Name)
	in.afterwards = append(in.afterwards, func() error {
		if err := in.completeRemoval(ctx, in.nodeOn(h)); err != nil {
			return err
		}
		return in.nodeOn(h).Start()
	})
}

// completeRemoval repeats a removal until it is confirmed, waits until the node has exited, and
// moves its data aside.
func (in *injection) completeRemoval(ctx context.Context, n *localcluster.Node) error {
	var a answer
	if !backoff.Poll(ctx, pollEvery, recoverLimit, func() bool {
		if leader := in.findLeader(ctx); leader != nil {
			a = in.operate(ctx, leader, http.MethodDelete, wire.PathNodes+"/"+n.ID, nil)
		}
		return a.isOK() || a.status == http.StatusNotFound
	}) {
		return fmt.Errorf("remove %s: %s", n.ID, a.describe())
	}
	if !backoff.Poll(ctx, pollEvery, 2*recoverLimit, func() bool { return n.ExitError() != nil }) {
		return fmt.Errorf("%s was removed, but has not exited", n.ID)
	}
	return os.Rename(n.DataDir, fmt.Sprint(n.DataDir, "-", time.Now().UnixMilli()))
}

func takeBackups(ctx context.Context, in *injection, h *lab.Host) {
	in.runClients(ctx, 1, func(ctx context.Context, _ int) {
		for ctx.Err() == nil {
			if a := in.operate(ctx, h, http.MethodGet, wire.PathSnapshot, nil); a.isOK() {
				if _, err := raftstore.CheckBackup(bytes.NewReader(a.body), int64(len(a.body))); err != nil {
					in.caller.ledger.addFinding(lost, "a backup of %s with %d bytes: %v", h.Name, len(a.body), err)
				}
			}
			backoff.Sleep(ctx, 500*time.Millisecond)
		}
	})
}

// causeCompaction frees more than the 16 MiB that a node leaves in a file.
func causeCompaction(ctx context.Context, in *injection) string {
	bulky := wire.NewMessage{Body: fmt.Appendf(nil, "%q", strings.Repeat("x", 60<<10)), TTLMS: 3000}
	in.runClients(ctx, 4, func(ctx context.Context, i int) {
		for sent, at := 0, i; sent < 100 && ctx.Err() == nil; {
			if a := in.operate(ctx, in.hosts[at%len(in.hosts)], http.MethodPost, fmt.Sprintf("/v1/mailboxes/bulk-%d/messages", i), bulky); a.isOK() {
				sent++
				continue
			}
			at++
			backoff.Sleep(ctx, retryEvery)
		}
	})
	return "compact"
}

func reloadNodes(_ context.Context, in *injection) string {
	in.err = errors.Join(in.err, in.writeSettings())
	for _, h := range in.hosts {
		h.Signal(syscall.SIGHUP)
	}
	return "reload"
}

// writeSettings gives the nodes' configuration file another limit, close to its default.
func (s *cluster) writeSettings() error {
	return os.WriteFile(s.settingsFile, fmt.Appendf(nil, "max-unfinished: %d\n", api.DefaultUnfinished+s.random.IntN(20)), 0o600)
}
