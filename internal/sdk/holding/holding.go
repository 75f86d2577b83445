// Package holding has what the commands and the agent need of a lease beyond the Go SDK's API.
// Package private passes it.
package holding

// Options are the unexported part of a clientsdk.Registration.
type Options struct {
	// NoHost keeps the client from naming this machine in the meta.
	NoHost bool
}

// Lease is the unexported part of a clientsdk.Lease.
type Lease interface {
	// Stop ends the renewals without a release, so that another process can continue the epoch.
	// The lease's Err becomes cause.
	Stop(cause error)
}
