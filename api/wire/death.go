package wire

// The statuses of a Check.
const (
	CheckCritical = "critical" // it takes its instance out of service
	CheckPassing  = "passing"  // only in requests
)

// Check is the result of a health check. A lease shows it while it keeps the lease draining.
type Check struct {
	Status string `json:"status"`
	Output string `json:"output,omitempty"` // at most MaxReason bytes
}

// Died reports whether the lease expired, was evicted, or left as failed. It is false for nil.
func (c *Certificate) Died() bool {
	if c == nil {
		return false
	}
	return c.Cause == CauseExpired || c.Cause == CauseEvicted || c.Failed
}

// The values of Certificate.Cause.
const (
	CauseExpired  = "expired"
	CauseLeft     = "left"     // released, by its holder or by another program that knew the epoch
	CauseEvicted  = "evicted"  // ended by an operator
	CauseReplaced = "replaced" // a newer epoch took the id
)
