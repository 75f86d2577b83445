package space

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// rememberFor is how long a silent voter still limits the state, so that it fits when it returns.
const rememberFor = 10 * time.Minute

// nodeSpace is what a node reports of its disk and its memory.
type nodeSpace struct {
	Server string  `json:"server"`
	budget         // of the disk; zero if its free space is unknown
	Memory *budget `json:"memory,omitempty"` // nil if it has no limit

	NoDisk     bool   `json:"no_disk,omitempty"`
	Full       bool   `json:"full,omitempty"` // the disk is nearly full
	Used       uint64 `json:"used"`           // by the state, on disk
	Free       uint64 `json:"free,omitempty"`
	MaxRestore uint64 `json:"max_restore"`
	// StepsAside is always true. Without it, a node of 868c2b80 lets the disk of a non-voter limit mail.
	StepsAside bool `json:"steps_aside,omitempty"`
	// Age is how old the report was when it was passed on.
	Age time.Duration `json:"age,omitempty"`

	silent bool // the report is out of date; see whileSilent
}

// voterBudget is one side of a node.
type voterBudget struct {
	*budget
	side side
	node *nodeSpace
}

// budgets returns the sides that have a limit.
func (n *nodeSpace) budgets() (list []voterBudget) {
	if !n.NoDisk {
		list = append(list, voterBudget{&n.budget, onDisk, n})
	}
	if n.Memory != nil {
		list = append(list, voterBudget{n.Memory, inMemory, n})
	}
	return list
}

// whileSilent returns what remains true of a node that has stopped reporting. It does not count as
// full, or every restart beside one full node would be an outage.
func (n nodeSpace) whileSilent() nodeSpace {
	lasting := func(b budget) budget {
		return budget{Capacity: b.steady(), SteadyCapacity: b.steady(), HistoryCapacity: b.HistoryCapacity, Allowance: b.Allowance, Size: b.Size}
	}

	n.silent = true
	n.Full = false
	n.budget = lasting(n.budget)
	if n.Memory != nil {
		n.Memory = new(lasting(*n.Memory))
	}
	return n
}

// spaces holds the last report of other nodes. The leader passes those of the voters on to every
// follower, so each node can refuse mail, and a new leader knows the budgets from the start.
// The zero value is ready.
type spaces struct {
	mu       sync.Mutex
	byServer map[string]notedSpace // at most diskReportsMax
}

type notedSpace struct {
	nodeSpace
	at time.Time
}

// noteSpace remembers the space of another server, unless a newer report is known. It ignores nil.
func (t *Tracker) noteSpace(n *nodeSpace) {
	if n == nil || n.Server == t.cfg.ServerID {
		return
	}
	s := &t.spaces
	s.mu.Lock()
	defer s.mu.Unlock()

	maps.DeleteFunc(s.byServer, func(_ string, old notedSpace) bool { return time.Since(old.at) > rememberFor })
	if s.byServer == nil || len(s.byServer) >= diskReportsMax {
		s.byServer = make(map[string]notedSpace)
	}
	if at := time.Now().Add(-n.Age); !at.Before(s.byServer[n.Server].at) {
		s.byServer[n.Server] = notedSpace{*n, at}
	}
}

// otherSpace returns the space of another server, or nil if it is unknown.
func (t *Tracker) otherSpace(server string) *nodeSpace {
	t.spaces.mu.Lock()
	noted, known := t.spaces.byServer[server]
	t.spaces.mu.Unlock()

	noted.Age = time.Since(noted.at)
	switch {
	case !known || noted.Age > rememberFor:
		return nil
	case noted.Age > t.diskReportAge():
		return new(noted.whileSilent())
	}
	return &noted.nodeSpace
}

// ownSpace returns nil if this node knows no limit at all.
func (t *Tracker) ownSpace(s *state) *nodeSpace {
	disk, known := t.cfg.Store.StateSpace()
	n := &nodeSpace{Server: t.cfg.ServerID, Memory: t.memory.budget(), NoDisk: !known, StepsAside: true}
	if !known && n.Memory == nil {
		return nil
	}

	n.Full = t.cfg.Store.FreeSpaceLow()
	n.Used = disk.Used
	n.Free = disk.Free
	n.MaxRestore = disk.MaxRestore
	n.budget = budget{
		Limit:           disk.Limit,
		Capacity:        disk.Capacity,
		SteadyCapacity:  disk.SteadyCapacity,
		HistoryCapacity: disk.HistoryCapacity,
		Allowance:       disk.Allowance,
		Size:            disk.Size,
		Other:           disk.OtherFiles,
		Waste:           s.waste,
	}
	return n
}

// voterSpaces returns the space of the voters, as far as it is known. Other nodes limit nothing,
// because they step aside, see lacksSpace.
func (t *Tracker) voterSpaces(s *state) (list []*nodeSpace) {
	for _, server := range t.cfg.Voters() {
		n := t.otherSpace(server)
		if server == t.cfg.ServerID {
			n = t.ownSpace(s)
		}
		if n != nil {
			list = append(list, n)
		}
	}
	return list
}

// voterBudgets returns all budgets that limit the state.
func (t *Tracker) voterBudgets(s *state) (list []voterBudget) {
	for _, n := range t.voterSpaces(s) {
		list = append(list, n.budgets()...)
	}
	return list
}

// budgetsOn is voterBudgets for one side.
func (t *Tracker) budgetsOn(on side, s *state) []voterBudget {
	return slices.DeleteFunc(t.voterBudgets(s), func(b voterBudget) bool { return b.side != on })
}
