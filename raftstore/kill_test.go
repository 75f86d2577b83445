package raftstore

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/raftstore/datadir"
	"github.com/rollcall/rollcall/raftstore/internal/raftlog"
	"github.com/rollcall/rollcall/raftstore/internal/statedb"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

const childEnv = "RAFTSTORE_TEST_CHILD"

// writeUntilKilled runs in the child process. It opens the store, grants, renews,
// sends, flushes and takes snapshots without a pause, and prints what was acknowledged.
func writeUntilKilled(path string) int {
	if err := writeForEver(path); err != nil {
		fmt.Println("error", err)
	}
	return 1
}

func writeForEver(path string) error {
	d, err := datadir.Open(path, "n1")
	if err != nil {
		return err
	}
	_, transport := raft.NewInmemTransport("n1")
	fresh := d.Fresh()
	s, err := Open(Config{
		Dir: d, Transport: transport, Multiplier: 0.1, FlushEvery: 3 * time.Millisecond, EnqueueTimeout: unhurried,
		OnFatal: func(err error) { fmt.Println("error", err) },
	})
	if err != nil {
		return err
	}
	if fresh {
		if err := errors.Join(d.SetCluster("c"), s.Bootstrap("n1")); err != nil {
			return err
		}
	}
	<-s.Leadership()
	if err := s.AwaitIndex(context.Background(), s.raft.LastIndex()); err != nil { // before that, no snapshot can be taken
		return err
	}
	if _, err := s.Propose(entry(&registry.SetRules{Level: core.LatestRules})).Wait(); err != nil { // for the journal
		return err
	}
	go snapshotForEver(s)
	go compactForEver(s)
	for i := 0; ; i++ {
		if err := writeOnce(s, fmt.Sprintf("%d-%d", os.Getpid(), i)); err != nil {
			return err
		}
		if err := sendOnce(s, os.Getpid()<<20|i); err != nil {
			return err
		}
	}
}

// snapshotForEver takes snapshots and cuts the log. The log is too small for the store
// to do that by itself.
func snapshotForEver(s *Store) {
	rc := s.raft.ReloadableConfig()
	rc.TrailingLogs = 16
	err := s.raft.ReloadConfig(rc)
	for err == nil {
		err = s.Snapshot()
		backoff.Sleep(context.Background(), 10*time.Millisecond)
	}
	fmt.Println("error", err)
}

// compactForEver compacts both databases, which have too few free pages for the store to do that
// by itself.
func compactForEver(s *Store) {
	ctx := context.Background()
	for backoff.Sleep(ctx, 10*time.Millisecond) {
		if err := errors.Join(s.reportCompaction(statedb.FileName, s.compact(statedb.FileName, func() error { return s.stateDB.Compact(ctx, s.checkFits) })),
			s.reportCompaction(raftlog.FileName, s.compact(raftlog.FileName, func() error { return s.log.Compact(ctx, s.checkFits) }))); err != nil {
			fmt.Println("error", err)
		}
	}
}

// writeOnce grants a lease and renews it with seq 5.
func writeOnce(s *Store, id string) error {
	out, err := s.Propose(entry(grant(id))).Wait()
	if err != nil {
		return err
	}
	fmt.Println("holds", id, 0)
	if _, err := s.Propose(entry(renew(out.Results[0].Lease.Epoch, 5))).Wait(); err != nil {
		return err
	}
	fmt.Println("holds", id, 5)
	return nil
}

// sendOnce sends one message, and acknowledges every third message.
func sendOnce(s *Store, n int) error {
	if _, err := s.Propose(entry(send(n))).Wait(); err != nil {
		return err
	}
	fmt.Println("sent", n, 0)
	if n%3 != 0 {
		return nil
	}
	if _, err := s.Propose(entry(ack(n))).Wait(); err != nil {
		return err
	}
	fmt.Println("sent", n, 1)
	return nil
}

// acknowledged is what the child has printed: the last seq of each lease, and for each
// message whether it was acknowledged.
type acknowledged struct {
	leases   map[string]uint64
	messages map[int]bool
}

// hear records one line of the child. It returns false if the line is not valid.
func (a *acknowledged) hear(line string) bool {
	var id string
	var seq uint64
	if n, _ := fmt.Sscanf(line, "holds %s %d", &id, &seq); n == 2 {
		a.leases[id] = seq
		return true
	}
	var number, ended int
	if n, _ := fmt.Sscanf(line, "sent %d %d", &number, &ended); n != 2 {
		return false
	}
	a.messages[number] = ended == 1
	return true
}

// TestKilledProcessLosesNothing kills a writing process again and again, beginning with
// its first start. All that it had acknowledged must be there afterwards.
func TestKilledProcessLosesNothing(t *testing.T) {
	path := t.TempDir()
	acknowledged := &acknowledged{make(map[string]uint64), make(map[int]bool)}
	for round := 0; round < 20; round += testenv.Length(3, 1) {
		runAndKill(t, path, time.Duration(1+round*round)*time.Millisecond, round > 15, acknowledged)
		synctest.Test(t, func(t *testing.T) { checkSurvived(t, path, acknowledged) })
		if t.Failed() {
			t.Fatalf("round %d", round)
		}
	}
	if len(acknowledged.messages) == 0 {
		t.Fatal("no round got as far as to acknowledge anything")
	}
	t.Logf("%d leases, %d messages acknowledged", len(acknowledged.leases), len(acknowledged.messages))
}

// runAndKill runs the child for the given time, and records what it acknowledges. With
// working, the time begins with the first acknowledgement.
func runAndKill(t *testing.T, path string, long time.Duration, working bool, acknowledged *acknowledged) {
	t.Helper()
	child := exec.Command(os.Args[0])
	child.Env = append(os.Environ(), childEnv+"="+path)
	out, err := child.StdoutPipe()
	must(t, err)
	must(t, child.Start())
	lines := bufio.NewScanner(out)
	first := working && lines.Scan()
	timer := time.AfterFunc(long, func() { child.Process.Kill() })
	defer timer.Stop()
	for first || lines.Scan() {
		first = false
		if !acknowledged.hear(lines.Text()) {
			t.Errorf("child: %s", lines.Text())
		}
	}
	_ = child.Wait() // it was killed
}

func checkSurvived(t *testing.T, path string, acknowledged *acknowledged) {
	s := openSingle(t, path)
	s.View(func(r *registry.Replica, _ time.Duration) {
		for id, seq := range acknowledged.leases {
			if l, ok := r.Leases().Get("default", id); !ok || l.Seq < seq {
				t.Errorf("lease %s: there %v, seq %d, acknowledged was %d", id, ok, l.Seq, seq)
			}
		}
	})
	for n, ended := range acknowledged.messages {
		checkMessage(t, s.machine, n, ended)
	}
	must(t, s.Close())
}

// checkMessage checks that a message is waiting with its body, or was acknowledged. If
// the child has not printed the acknowledgement, both are right.
func checkMessage(t *testing.T, m *machine, n int, ended bool) {
	t.Helper()
	var message mail.Message
	m.view(func(r *registry.Replica, _ time.Duration) {
		message, _ = r.Mail().Message("default", "m", messageID(n))
	})
	switch {
	case message.State == mail.MessageAcked && n%3 == 0:
	case ended || message.State != mail.MessagePending:
		t.Errorf("message %d is %v, its ack was answered: %v", n, message.State, ended)
	default:
		m.hasBody(t, n, true)
	}
}
