package membership

import (
	"time"

	"github.com/rollcall/rollcall/internal/lib/failing"
)

// failingGrace outlasts an election and the restart of a node.
const failingGrace = 15 * time.Second

// The steps of a round, as they are reported to Config.Failing.
var (
	taskFence = failing.Task{
		Name: "fence", Problem: "cannot record that its cluster has grown", Grace: failingGrace,
		Cure: "check the free space and the permissions of its data directory",
	}
	taskSeats = failing.Task{
		Name: "seats", Problem: "cannot record which nodes are voters", Grace: failingGrace,
		Cure: "check the free space and the permissions of its data directory",
	}
	taskJoin = failing.Task{
		Name: "join", Problem: "cannot bootstrap or join a cluster", Grace: failingGrace,
		Cure: "check that the nodes reach each other's Raft ports at their --advertise addresses, and that its data directory is writable",
	}
)
