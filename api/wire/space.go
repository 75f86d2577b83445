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
	// AlsoTakenBy is the largest part of the state, if that matters although TakenBy is outside the state.
	AlsoTakenBy    string `json:"also_taken_by,omitempty"`
	AlsoTakenBytes uint64 `json:"also_taken_bytes,omitempty"`
}

// String returns the problem and its cure as one sentence.
func (s Shortage) String() string { return s.Problem() + ": " + s.Cure() }

// Problem says what is refused, which resource is short, and what takes it.
func (s Shortage) Problem() string {
	resource := fmt.Sprintf("%s (%s)", s.Where(), words.Size(s.SizeBytes))
	taken := "the largest part is " + describePart(s.TakenBy, s.TakenBytes)
	if s.AlsoTakenBy != "" {
		taken += ", followed by " + describePart(s.AlsoTakenBy, s.AlsoTakenBytes)
	}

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
	steps := cureOfPart(s.TakenBy) + cureOfPart(s.AlsoTakenBy)
	if steps == "" {
		return s.enlargement()
	}
	return steps + "or " + s.enlargement()
}

// cureOfPart returns the steps that shrink a part, each followed by a comma.
func cureOfPart(takenBy string) string {
	switch takenBy {
	case TakenByMail:
		return "start the readers of the mail, delete it (rollcall mail usage, rollcall mail delete), "
	case TakenByLeases:
		return "end unused leases, "
	case TakenByOtherFiles:
		return "delete other files from that disk, "
	case TakenByOtherMemory:
		return "move clients to other nodes, "
	}
	return ""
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

func describePart(takenBy string, bytes uint64) string {
	name := takenBy
	switch takenBy {
	case TakenByMail:
		name = "undelivered mail"
	case TakenByOtherFiles:
		name = "other files"
	case TakenByOtherMemory:
		name = "memory outside the state"
	}
	return fmt.Sprintf("%s (%s)", name, words.Size(bytes))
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
