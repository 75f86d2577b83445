package clientsdk

import (
	"github.com/rollcall/rollcall/internal/sdk/holding"
	"github.com/rollcall/rollcall/internal/sdk/private"
)

type (
	registrationShared = private.Field[holding.Options]
	leaseShared        = private.Field[holding.Lease]
)

// leaseInternals implements holding.Lease.
type leaseInternals struct{ lease *Lease }

func (i leaseInternals) Stop(cause error) { i.lease.cancel(cause) }
