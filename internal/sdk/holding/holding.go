// Package holding has what the commands and the agent need of a lease beyond the Go SDK's API.
// private.Of returns it.
package holding

// Lease is the unexported part of a clientsdk.Lease.
type Lease interface {
	// Stop ends the renewals without a release, so that another process can continue the epoch.
	// The lease's Err becomes cause.
	Stop(cause error)
}
