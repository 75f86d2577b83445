//go:build e2e && linux

package e2e_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	// visitsPerRound leave more history than a disk of 256 MiB can keep.
	visitsPerRound = 2000
	// soakPatience keeps a step of the soak from hanging.
	soakPatience = 20 * time.Minute

	stateCompactions = `rollcall_store_compactions_total{file="state.db",result="ok"}`
	imageBytes       = "rollcall_store_image_bytes"
	stateBytes       = "rollcall_store_state_bytes"
	snapshotsTaken   = `rollcall_store_snapshots_total{result="ok"}`
)

// TestSoakWithinLimits runs a chat and a fleet on nodes with a small disk and little memory, and
// without any setting. Each round fills the cluster with unread mail, and deletes it. Every case makes
// at least one round of each kind, and further ones for ROLLCALL_SOAK.
func TestSoakWithinLimits(t *testing.T) {
	if os.Getenv("ROLLCALL_SOAK") == "" {
		t.Skip("make soak-limits runs this test")
	}
	duration, err := time.ParseDuration(os.Getenv("ROLLCALL_SOAK"))
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []soakCase{
		{name: "three voters", voters: 3, diskMiB: 256, memory: 512_000_000, short: wire.ResourceDisk},
		{name: "sole voter", voters: 1, diskMiB: 256, memory: 512_000_000, short: wire.ResourceDisk},
		{name: "large disks", voters: 3, diskMiB: 4096, memory: 512_000_000, short: wire.ResourceMemory},
		{name: "defaults of the chart", voters: 1, diskMiB: 10240, memory: 1 << 30, short: wire.ResourceMemory},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := startSoak(t, c)
			kinds := []unreadMail{s.load.smallCopies()}
			if c.short == wire.ResourceDisk {
				kinds = slices.Insert(kinds, 0, s.load.largeBodies())
			}

			for round := 0; round < len(kinds) || time.Since(s.began) < duration; round++ {
				s.runRound(kinds[round%len(kinds)])
			}
			if s.compactions == 0 {
				t.Error("got no compaction of a full state.db, want at least one")
			}
		})
	}
}

type soakCase struct {
	name    string
	voters  int
	diskMiB int64
	memory  int    // bytes
	short   string // the resource that runs out first
}

type limitedSoak struct {
	soakCase
	t     *testing.T
	nodes cluster
	load  *spaceLoad
	began time.Time

	compactions float64 // of state.db, while mail was deleted
}

func startSoak(t *testing.T, c soakCase) *limitedSoak {
	s := &limitedSoak{soakCase: c, t: t, nodes: newCluster(t, c.voters, c.voters), began: time.Now()}
	for _, p := range s.nodes {
		newDisk(t, c.diskMiB).host(p)
		group, err := newMemoryGroup(t, p.id, c.memory)
		if err != nil {
			testenv.Missing(t, "control groups of memory: %v", err)
		}

		p.env = []string{"GOMEMLIMIT=", "GOGC="}
		p.startIn(group)
	}

	s.nodes.awaitReady(t, time.Minute)
	s.load = startSpaceLoad(t, s.nodes)
	return s
}

func (s *limitedSoak) runRound(mail unreadMail) {
	t, load := s.t, s.load

	until := load.visits.Load() + visitsPerRound
	load.chatWhile(func() bool { return load.visits.Load() < until })
	history := load.keptVisits()
	s.finishStep("the chat has run")

	load.mailIsFull.Store(true)
	refusal := s.fill(mail)
	shortened := load.keptVisits()
	if text := refusal.Error(); !strings.Contains(text, "undelivered mail") || !strings.Contains(text, "the "+s.short+" of") {
		t.Errorf("got the refusal %q, want one that names mail and the %s", text, s.short)
	}
	if shortened >= history {
		t.Errorf("got a history of %d visits when mail is refused, want fewer than the %d before", shortened, history)
	}
	s.finishStep(fmt.Sprintf("%s are refused (%v)", mail.name, refusal))
	s.await("an incident about space is open", s.hasSpaceIncident)

	s.restartAndBackUp()
	if s.voters > 1 {
		s.installSnapshot()
	}
	s.deleteAndCompact(mail)

	s.await("mail is accepted", func() bool { return mail.send(t.Context(), 0) == nil })
	s.await("the incident is resolved", func() bool { return !s.hasSpaceIncident() })
	load.mailIsFull.Store(false)
	commands := load.commands.Load()
	s.await("the fleet gets its commands", func() bool { return load.commands.Load() > commands })
	s.await("the history grows again", func() bool { return load.keptVisits() > shortened+100 })
	s.finishStep("the cluster has recovered")
}

// fill sends mail until the cluster refuses it for space, and returns the refusal.
func (s *limitedSoak) fill(mail unreadMail) error {
	var sent atomic.Int64
	var refusal atomic.Pointer[error]
	deadline := time.Now().Add(soakPatience)

	inParallel(4, func() bool {
		if err := mail.send(s.t.Context(), int(sent.Add(1))); isForSpace(err) {
			refusal.Store(&err)
		}
		return refusal.Load() == nil && time.Now().Before(deadline) && !slices.ContainsFunc(s.nodes, (*process).hasEnded)
	})

	s.checkRunning()
	if refusal.Load() == nil {
		s.t.Fatalf("got no refusal after %d messages, want one for space", sent.Load())
	}
	return *refusal.Load()
}

// restartAndBackUp kills and starts each node, and lets it make a backup.
func (s *limitedSoak) restartAndBackUp() {
	for _, p := range s.nodes {
		p.kill()
		p.start()
		s.await(p.id+" is ready after a restart", p.ready)
	}

	s.await("a backup is made", func() bool {
		backup, err := s.load.admin.Backup(s.t.Context())
		if err != nil {
			s.t.Log("backup:", err)
			return false
		}
		defer backup.Close()

		_, err = io.Copy(io.Discard, backup)
		return err == nil
	})
	s.finishStep("each node has restarted")
}

// installSnapshot stops a follower until it needs a snapshot, which then replaces its full state.
func (s *limitedSoak) installSnapshot() {
	leader := s.nodes.leader(s.t)
	follower := s.nodes.others(leader)[0]
	installed := strings.Count(follower.log(), snapshotInstalled)
	follower.kill()

	// The log reaches back to about the middle between the last two snapshots.
	want := leader.sample(snapshotsTaken) + 2
	s.await("the leader has taken two snapshots", func() bool {
		s.load.growLog()
		return leader.sample(snapshotsTaken) >= want
	})

	follower.start()
	s.await("the follower has installed a snapshot", func() bool {
		return strings.Count(follower.log(), snapshotInstalled) > installed && follower.ready()
	})
	s.finishStep("a follower has installed a snapshot")
}

// deleteAndCompact deletes the mail in parts, so that each node compacts as full a state.db as it ever does.
func (s *limitedSoak) deleteAndCompact(mail unreadMail) {
	before := make(map[*process]float64)
	for _, p := range s.nodes {
		before[p] = p.sample(stateCompactions)
	}
	// The history may take the free pages as fast as the mail leaves them. Then a node has nothing to compact.
	awaitsCompaction := func(p *process) bool {
		return p.sample(stateCompactions) <= before[p] && p.sample(imageBytes) > 2*p.sample(stateBytes)
	}
	compacted := func() bool { return !slices.ContainsFunc(s.nodes, awaitsCompaction) }

	for part := range slices.Chunk(mail.mailboxes, len(mail.mailboxes)/5) {
		s.load.deleteMail(s.nodes[0].endpoint(), part)
		pass(s.t.Context(), 3*time.Second)
	}
	s.await("each node has compacted state.db", compacted)
	for _, p := range s.nodes {
		s.compactions += p.sample(stateCompactions) - before[p]
	}
	s.finishStep("the mail is deleted")
}

func (s *limitedSoak) hasSpaceIncident() bool {
	var open wire.Incidents
	if a := insist("GET", s.nodes[0].endpoint(), wire.PathIncidents, nil, &open); !a.ok() {
		s.t.Fatalf("list the incidents: got %v, want 200", a)
	}
	return slices.ContainsFunc(open.Incidents, func(in wire.Incident) bool { return in.Source == wire.SourceSpace })
}

func (s *limitedSoak) await(what string, condition func() bool) {
	s.t.Helper()
	s.t.Logf("%3.0f s: waiting until %s", time.Since(s.began).Seconds(), what)

	for deadline := time.Now().Add(soakPatience); !condition(); pass(context.Background(), 250*time.Millisecond) {
		s.checkRunning()
		if time.Now().After(deadline) {
			s.t.Fatalf("not within %v: %s", soakPatience, what)
		}
	}
}

// checkRunning fails if a node has ended by itself, or a holder has lost its lease.
func (s *limitedSoak) checkRunning() {
	s.t.Helper()
	for _, p := range s.nodes {
		if err := p.child.ExitError(); err != nil {
			s.t.Fatal(err)
		}
	}
	s.load.checkHolders()
}

// finishStep logs the figures of each node, and ends a test that has failed.
func (s *limitedSoak) finishStep(what string) {
	s.t.Helper()
	s.checkRunning()
	s.t.Logf("%3.0f s: %s; %d of %d visits are kept", time.Since(s.began).Seconds(), what, s.load.keptVisits(), s.load.visits.Load())

	for _, p := range s.nodes {
		s.t.Logf("       %s: %.0f messages, %.0f MB of state.db, %.0f MB of heap, %.0f MB mapped by Go at most",
			p.id, p.sample("rollcall_mail_messages"), p.sample(stateBytes)/1e6,
			p.sample("go_memstats_heap_alloc_bytes")/1e6, p.sample("go_memstats_sys_bytes")/1e6)
		if strings.Contains(p.log(), "cannot compact") {
			s.t.Errorf("%s: got a failed compaction, want none", p.id)
		}
	}
	if s.t.Failed() {
		s.t.FailNow()
	}
}

// snapshotInstalled is the line in the log of a node that has installed a snapshot of its leader.
const snapshotInstalled = "Installed remote snapshot"

// sample returns the value of a series in the metrics of a node; 0 if there is none.
func (p *process) sample(series string) float64 {
	res, err := web.Get(p.endpoint() + wire.PathMetrics)
	if err != nil {
		return 0
	}
	defer res.Body.Close()

	page, _ := io.ReadAll(res.Body)
	for line := range strings.Lines(string(page)) {
		if text, found := strings.CutPrefix(line, series+" "); found {
			value, _ := strconv.ParseFloat(strings.TrimSpace(text), 64)
			return value
		}
	}
	return 0
}
