package main

import (
	"fmt"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/lease"
)

// overdueMS is how late every lease expires.
const overdueMS = 112

// step is one change of a lease.
type step struct {
	At     int64 // Unix milliseconds
	Action string
	NS, ID string
	Spec   lease.Spec // of register
	TTL    uint32     // of register, in milliseconds
	Text   string     // the reason of fail, or the output of critical
}

// command returns the command of a step. live is the lease of its id, as of an earlier time.
func (s *step) command(live *lease.Lease, term uint64) (registry.Command, error) {
	switch s.Action {
	case "register":
		return &registry.Grant{NS: s.NS, ID: s.ID, Spec: s.Spec, TTL: s.TTL}, nil
	case "renew":
		return &registry.RenewNamed{NS: s.NS, ID: s.ID, Epoch: live.Epoch, Seq: live.Seq + 1}, nil
	case "drain":
		return &registry.Patch{NS: s.NS, ID: s.ID, Epoch: live.Epoch, State: new(lease.Draining)}, nil
	case "leave":
		return &registry.Leave{NS: s.NS, ID: s.ID, Epoch: live.Epoch}, nil
	case "fail":
		return &registry.Leave{NS: s.NS, ID: s.ID, Epoch: live.Epoch, Failed: true, Reason: s.Text}, nil
	case "critical":
		check := lease.CheckResult{Critical: true, Output: s.Text}
		return &registry.Patch{NS: s.NS, ID: s.ID, Epoch: live.Epoch, State: new(lease.Draining), Check: &check}, nil
	case "evict":
		return &registry.Evict{NS: s.NS, ID: s.ID}, nil
	case "expire":
		e := expiry.Expiration{Epoch: live.Epoch, Seq: live.Seq, AgeMS: live.TTL + overdueMS, OverdueMS: overdueMS}
		return &registry.Expire{Term: term, Expirations: []expiry.Expiration{e}}, nil
	}
	return nil, fmt.Errorf("unknown action %q", s.Action)
}
