//go:build deploy && linux

package conformance_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// The window of a lock is the time in which its holder can save it.
const (
	// lockWindow begins when the renewal is due at the latest, and ends with the stop margin.
	lockWindow = ttl - stopMargin - ttl*11/30
	// lastTry is the end of that window. A commit so late is no chance for the holder.
	lastTry = 500 * time.Millisecond
)

// cell is the holders of one kind on one path, under one fault.
type cell struct {
	fault  string
	path   *path
	kind   holderKind
	stops  list[time.Time] // when a holder of a lock was told to stop
	log    func() string
	leases tally
	locks  tally

	// unsavable is the number of lost locks in whose window the cluster committed nothing.
	unsavable int
}

type tally struct{ held, lost int }

// prefix is part of the id of each lease of the cell.
func (c *cell) prefix() string { return c.path.name + "-" + c.kind.name + "-" }

func (c *cell) isRight() bool { return c.leases.lost == 0 && c.locks.lost <= c.unsavable }

// isNamedException reports whether guarantees.md allows what the cell has lost, under
// "Behind a proxy" or "Slow commits".
func (c *cell) isNamedException() bool {
	if c.fault == "slow-commits" && c.kind.name == "js" {
		return true
	}

	atMostOneClient := c.leases.lost <= c.kind.leases && c.locks.lost <= c.kind.locks
	switch c.path.name {
	case "pinned": // the balancer may need the whole window of a lock to remove the victim
		return c.leases.lost == 0
	case "tcp": // every new connection may meet the frozen node, and a pending handshake keeps its pace
		return strings.HasSuffix(c.fault, "-frozen") && atMostOneClient
	case "nginx": // every new session may meet the node that is cut off
		return c.fault == "follower-cut-off" && c.kind.name == "js" && atMostOneClient
	}
	return false
}

// String returns the counts as "leases locks", such as "0/12 2(1)/6".
func (c *cell) String() string {
	var counts []string
	if c.leases.held > 0 {
		counts = append(counts, fmt.Sprintf("%d/%d", c.leases.lost, c.leases.held))
	}
	if c.locks.held > 0 && c.unsavable == 0 {
		counts = append(counts, fmt.Sprintf("%d/%d", c.locks.lost, c.locks.held))
	}
	if c.unsavable > 0 {
		counts = append(counts, fmt.Sprintf("%d(%d)/%d", c.locks.lost, c.unsavable, c.locks.held))
	}
	if !c.isRight() {
		counts = append(counts, "!")
	}
	return strings.Join(counts, " ")
}

// count compares the leases from before the fault with those that are alive after it.
func (c *cell) count(before, after map[uint64]wire.Lease) {
	for epoch, l := range before {
		if !strings.Contains(l.ID, c.prefix()) {
			continue
		}
		counts := &c.leases
		if strings.Contains(l.ID, "-lock") {
			counts = &c.locks
		}

		counts.held++
		if _, alive := after[epoch]; !alive {
			counts.lost++
		}
	}

	for _, stop := range c.stops.all() {
		if !c.path.cluster.hasCommitted(stop.Add(-lockWindow), stop.Add(-lastTry)) {
			c.unsavable++
		}
	}
}

// TestRunningHoldersSurvive crosses each kind of holder with each path to the cluster and each fault.
// No lease may expire. A lock may be lost only if the cluster could not commit before its stop margin.
func TestRunningHoldersSurvive(t *testing.T) {
	kinds := findHolderKinds(t)
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprint(table, "fault\tpath")
	for _, kind := range kinds {
		fmt.Fprint(table, "\t", kind.name)
	}

	for _, fault := range clusterFaults {
		t.Run(fault.name, func(t *testing.T) {
			if !fault.inShortForm && !testenv.Full() {
				t.Skip("needs FULL=1")
			}
			for row := range slices.Chunk(runFault(t, fault, kinds), len(kinds)) {
				fmt.Fprint(table, "\n", fault.name, "\t", row[0].path.name)
				for _, c := range row {
					fmt.Fprint(table, "\t", c)
					checkCell(t, c)
				}
			}
		})
	}

	table.Flush()
	t.Logf("lost/held, of leases and then of locks; in parentheses the locks that no commit could have saved; ! marks a wrong cell:\n%s", &text)
}

func checkCell(t *testing.T, c *cell) {
	t.Helper()
	if !c.isRight() && !c.isNamedException() {
		t.Errorf("%s through %s lost %d leases and %d locks, want no lease and at most %d locks; its log ends with:\n%s",
			c.kind.name, c.path.name, c.leases.lost, c.locks.lost, c.unsavable, c.log())
	}
}

// awaitHolders returns the leases of each cluster, once it has the wanted number. If one never has, the test fails
// with the logs of the cells that lack a lease.
func awaitHolders(t *testing.T, cells []*cell, wanted map[*faultyCluster]int) map[*faultyCluster]map[uint64]wire.Lease {
	t.Helper()
	leases := make(map[*faultyCluster]map[uint64]wire.Lease)
	defer func() {
		if len(leases) < len(wanted) {
			logIncompleteCells(t, cells)
		}
	}()

	for c, count := range wanted {
		leases[c] = c.awaitLeases(t, count)
	}
	return leases
}

func logIncompleteCells(t *testing.T, cells []*cell) {
	t.Helper()
	for _, c := range cells {
		alive, err := c.path.cluster.listLeases(t.Context())
		if err != nil {
			t.Logf("list the leases: %v", err)
			return
		}

		c.count(alive, alive)
		if held := c.leases.held + c.locks.held; held != c.kind.total() {
			t.Logf("%s through %s holds %d leases, want %d; its log ends with:\n%s", c.kind.name, c.path.name, held, c.kind.total(), c.log())
		}
	}
}

// runFault returns the cells of one fault, path by path. An open and a secured cluster suffer it at once.
func runFault(t *testing.T, fault clusterFault, kinds []holderKind) (cells []*cell) {
	open, secured := newFaultyCluster(t, false), newFaultyCluster(t, true)
	clusters := []*faultyCluster{open, secured}
	paths := startPaths(t, fault, open, secured)

	wanted := make(map[*faultyCluster]int)
	for _, p := range paths {
		p.awaitOpen(t)
		for _, kind := range kinds {
			c := &cell{fault: fault.name, path: p, kind: kind}
			c.startHolders(t)
			cells = append(cells, c)
			wanted[p.cluster] += kind.total()
		}
	}

	before := awaitHolders(t, cells, wanted)
	for _, c := range clusters {
		c.awaitSurvivors(t, before[c]) // from now on the heartbeats are routine ones
		c.chooseLeader(t, fault)
	}

	var injections sync.WaitGroup
	for _, c := range clusters {
		injections.Go(func() {
			if err := fault.inject(t, c); err != nil {
				t.Errorf("inject the fault: %v", err)
			}
		})
	}
	injections.Wait()
	time.Sleep(testenv.Length(ttl, 3*ttl))

	for _, c := range clusters {
		after := c.awaitSurvivors(t, before[c])
		for _, cell := range cells {
			if cell.path.cluster == c {
				cell.count(before[c], after)
			}
		}
	}
	for _, p := range paths {
		if fault.failsProbes {
			p.checkVictimWasRemoved(t)
		}
	}
	return cells
}
