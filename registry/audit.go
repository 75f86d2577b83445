package registry

import (
	"fmt"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
	"github.com/rollcall/rollcall/registry/mail"
)

// The tests of the topics use this file, since they cannot see an export_test.go of this package. It
// declares functions instead of methods, so that the linker leaves them out of binaries.

// Audit checks the invariants of the topics, and compares the digest's sum with a recount. It also
// gives every message another slot, so that each test of mail tests the moves too.
func Audit(s *State) error {
	ofLeases, err := lease.Audit(&s.leases)
	if err != nil {
		return err
	}
	ofLocks, err := lock.Audit(s.locks)
	if err != nil {
		return err
	}
	ofHistory, err := history.Audit(s.history)
	if err != nil {
		return err
	}

	sum := ofLeases + ofLocks + ofHistory + s.presence.Digest()
	for _, t := range s.topics {
		sum += t.Digest()
	}
	if sum != s.core.Sum {
		return fmt.Errorf("digest sum is %x, a recount gives %x", s.core.Sum, sum)
	}

	mail.MoveAll(s.mail)
	return mail.Audit(s.mail)
}

// CoreOf returns what the topics share, so that a test can set the clock or read the digest's sum.
func CoreOf(s *State) *core.State { return &s.core }

// RulesOf returns the rules level that a command needs. It is for tests.
func RulesOf(c Command) uint32 { return c.rules() }
