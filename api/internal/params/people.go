package params

import (
	"cmp"
	"math"
	"strings"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/presence"
)

// Names of members and parameters.
const (
	Room   = "room"
	Choice = "choice"
	Idle   = "idle"
)

// IsRoom is the rule of the service of a lease with an owner. In a ticket, a star at the end would
// make the name a pattern.
func IsRoom(text string) string {
	if strings.HasSuffix(text, "*") {
		return "want no * at the end"
	}
	return isWords(text, 1, wire.MaxRoom)
}

// IsOwner is the rule of owners, which must be usable as a segment of a path.
func IsOwner(text string) string {
	if text == "." || text == ".." {
		return "want a name other than . and .."
	}
	return cmp.Or(isWords(text, 1, wire.MaxID), IsRoom(text))
}

// person takes the members choice, idle and written. It returns nil without any.
func (f *Members) person() *registry.PersonPatch {
	var p registry.PersonPatch
	if v, ok := f.TakeKind(Idle, codec.Bool); ok {
		p.Idle = new(v.Text == "true")
	}
	if v, ok := f.Take(Choice); ok {
		f.nested(Choice, v, func(inner *Members) { p.Choice = inner.choice() })
	}
	if v, ok := f.Take("written"); ok {
		f.nested("written", v, func(inner *Members) { p.Written = inner.written() })
	}
	if p == (registry.PersonPatch{}) {
		return nil
	}
	return new(p)
}

func (f *Members) choice() *presence.Choice {
	name, _ := f.Text("status", IsAnything)
	status, known := lease.ParseStatus(name)
	if !known {
		f.Fail("status", "want online, away, busy or invisible")
	}
	age, _ := f.integer("age_ms", 0, wire.Unknown)
	seq, _ := f.integer("seq", 0, wire.Unknown)
	return &presence.Choice{Status: status, AgeMS: uint32(min(age, math.MaxUint32)), Seq: seq}
}

func (f *Members) written() *presence.Written {
	seq, given := f.integer("seq", 1, wire.Unknown)
	f.Require("seq", given)
	return &presence.Written{Seq: seq, Keys: append(f.writtenKeys("at_ms", 1), f.writtenKeys("age_ms", -1)...)}
}

// writtenKeys takes an object with milliseconds by key, which it multiplies by sign.
func (f *Members) writtenKeys(name string, sign int64) (keys []presence.WrittenKey) {
	v, _ := f.TakeKind(name, codec.Object)
	for _, m := range v.Members {
		ms, valid := m.Value.Integer()
		if !valid || ms > 1<<53 || isMetaKey(m.Name) != "" || len(keys) == wire.MaxMetaPairs {
			f.Fail(name, "want at most %d keys of the meta, each with a number of milliseconds", wire.MaxMetaPairs)
			return nil
		}
		keys = append(keys, presence.WrittenKey{Key: m.Name, MS: sign * int64(ms)})
	}
	return keys
}

// Ban takes the members of a wire.Ban. now is in Unix milliseconds.
func (f *Members) Ban(now int64) (b policy.Ban) {
	var named bool
	b.Owner, named = f.Text(Owner, IsOwner)
	f.Require(Owner, named)
	b.Room, _ = f.Text(Room, IsRoom)
	b.Reason, _ = f.Text(Reason, func(text string) string { return isWords(text, 0, wire.MaxReason) })
	if b.Until = f.time("until", 0); b.Until != 0 && (b.Until <= now || b.Until > now+wire.MaxBanLife.Milliseconds()) {
		f.Fail("until", "want a time within the next 366 days; for a kick, leave it out")
	}
	if b.IssuedBefore = f.time("issued_before", now); b.IssuedBefore > now+wire.TicketLeeway.Milliseconds() {
		f.Fail("issued_before", "is more than a minute ahead of this node's clock: to refuse future tickets, use until")
	}
	return b
}

// time takes a time as Unix milliseconds.
func (f *Members) time(name string, otherwise int64) int64 {
	at := wire.Time(otherwise)
	if text, given := f.Text(name, IsAnything); given && at.UnmarshalText([]byte(text)) != nil {
		f.Fail(name, "want an RFC 3339 time, such as 2027-01-31T18:00:00Z")
	}
	return int64(at)
}
