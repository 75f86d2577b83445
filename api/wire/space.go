package wire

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
