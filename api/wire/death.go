package wire

// CheckCritical is the status of a check that takes its instance out of service.
const CheckCritical = "critical"

// Check is the result of the health check that keeps a lease draining.
type Check struct {
	Status string `json:"status"`           // CheckCritical
	Output string `json:"output,omitempty"` // at most MaxReason bytes
}

// Died reports whether the lease expired, was evicted, or left as failed. It is false for nil.
func (c *Certificate) Died() bool {
	return c != nil && (c.Cause == "expired" || c.Cause == "evicted" || c.Failed)
}
