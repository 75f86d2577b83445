package params

import (
	"fmt"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
)

// isLockKey is the rule of the keys of locks.
func isLockKey(text string) string {
	if len(text) > wire.MaxLockName || IsID(text) != "" {
		return fmt.Sprintf("want [A-Za-z0-9._~:@+|='#-]{1,%d}, but not . or ..", wire.MaxLockName)
	}
	return ""
}

// IsLockName is the rule of the names of locks. The handler must map the name to its key.
func IsLockName(text string) string {
	if lockname.Check(text) != nil {
		return lockname.Rule
	}
	return ""
}

// LockRequest is the part of a registration that makes it contend for a lock.
type LockRequest struct {
	Name  string // "" for a registration without a lock
	Limit uint32
	Try   bool
}

// Lock takes the members of a wire.Registration that concern a lock.
func (f *Members) Lock() LockRequest {
	name, named := f.Text("lock", isLockKey)
	limit, limited := f.integer("lock_limit", 1, wire.MaxLockLimit)
	try, tries := f.TakeKind("lock_try", codec.Bool)
	f.Require("lock", named || !limited && !tries)
	return LockRequest{Name: name, Limit: uint32(max(limit, 1)), Try: try.Text == "true"}
}
