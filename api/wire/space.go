package wire

import (
	"cmp"
	"fmt"

	"github.com/rollcall/rollcall/internal/lib/words"
)

// The values of Shortage.Resource.
const (
	ResourceDisk      = "disk"
	ResourceMemory    = "memory"
	ResourceMailBytes = "mail-bytes" // the setting
)

// The values of Shortage.Refuses.
const (
	RefusesMail   = "mail"
	RefusesGrants = "grants" // and mail
)

// The values of Shortage.TakenBy.
const (
	TakenByMail        = "mail"
	TakenByLeases      = "leases"
	TakenByHistory     = "history"
	TakenByOtherFiles  = "other_files"
	TakenByOtherMemory = "other_memory"
)

// Shortage is a lack of space for which the cluster refuses writes, or soon will.
type Shortage struct {
	Node       string `json:"node,omitempty"` // empty for a limit of the whole cluster
	Resource   string `json:"resource"`
	Refuses    string `json:"refuses,omitempty"` // empty while nothing is refused
	SizeBytes  uint64 `json:"size_bytes"`        // of the disk, the memory limit, or the setting
	TakenBy    string `json:"taken_by"`          // what takes the most
	TakenBytes uint64 `json:"taken_bytes"`
}

// String returns the problem and its cure as one sentence.
func (s Shortage) String() string { return s.Problem() + ": " + s.Cure() }

// Problem says what is refused, which resource is short, and what takes it.
func (s Shortage) Problem() string {
	resource := fmt.Sprintf("%s (%s)", s.Where(), words.Size(s.SizeBytes))
	taken := fmt.Sprintf("the largest part is %s (%s)", s.taker(), words.Size(s.TakenBytes))

	switch s.Refuses {
	case "":
		return fmt.Sprintf("%s is running out of space, and %s", resource, taken)
	case RefusesMail:
		return fmt.Sprintf("messages are refused, because %s has no space for them, and %s", resource, taken)
	}
	return fmt.Sprintf("registrations and messages are refused, because %s has no space for them, and %s", resource, taken)
}

// Cure says what an operator can do.
func (s Shortage) Cure() string {
	switch s.TakenBy {
	case TakenByMail:
		return "start the readers of the mail, delete it (rollcall mail usage, rollcall mail delete), or " + s.enlargement()
	case TakenByLeases:
		return "end unused leases, or " + s.enlargement()
	case TakenByOtherFiles:
		return "delete other files from that disk, or " + s.enlargement()
	case TakenByOtherMemory:
		return "move clients to other nodes, or " + s.enlargement()
	}
	return s.enlargement()
}

// IsDiskOf reports whether the shortage is about the disk of a node.
func (s Shortage) IsDiskOf(node string) bool { return s.Resource == ResourceDisk && s.Node == node }

// Where names the resource, as in "the disk of n1".
func (s Shortage) Where() string {
	if s.Resource == ResourceMailBytes {
		return "the limit --mail-bytes"
	}
	return "the " + s.Resource + " of " + cmp.Or(s.Node, "a voter")
}

func (s Shortage) taker() string {
	switch s.TakenBy {
	case TakenByMail:
		return "undelivered mail"
	case TakenByOtherFiles:
		return "other files"
	case TakenByOtherMemory:
		return "memory outside the state"
	}
	return s.TakenBy
}

func (s Shortage) enlargement() string {
	switch s.Resource {
	case ResourceMailBytes:
		return "raise --mail-bytes on all voters"
	case ResourceMemory:
		return "give the node more memory"
	}
	return "enlarge the disk"
}
