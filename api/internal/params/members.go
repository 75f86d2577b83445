package params

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

// Members reads the members of a body one by one. It remembers the first problem, and Done
// finds the members that nobody read.
type Members struct {
	members []codec.Member
	taken   int      // how many members were read; takeAny moves those to the front
	missed  []string // durations that were looked for in vain, while a member had a similar name
	Problem *wire.Problem
}

// MembersOf returns the members of a whole body, which must be an object.
func MembersOf(v codec.Value) *Members {
	f := &Members{members: v.Members}
	if v.Kind != codec.Object {
		f.Problem = problem.Invalid(problem.FieldBody, "the body is %s: want an object", v.Kind)
	}
	return f
}

// Decoded takes the results of codec.Decode or codec.DecodeDeep, whose errors are all
// problems. Such an error is the first problem.
func Decoded(v codec.Value, err error) *Members {
	if p, ok := errors.AsType[*wire.Problem](err); ok {
		return &Members{Problem: p}
	}
	return MembersOf(v)
}

// Done returns the first problem, or one for a member that is not a field of this body. It also
// names a near miss, which may be the cause of that problem: "for" leaves for_ms missing.
func (f *Members) Done() error {
	const unknown = "%q is not a field of this body"

	p, unread := f.Problem, f.members[f.taken:]
	if p == nil && len(unread) == 0 {
		return nil
	}
	if p == nil {
		p = problem.Invalid(cmp.Or(unread[0].Name, problem.FieldBody), unknown, unread[0].Name)
		p.Subcode = wire.SubcodeUnknownField
	}

	for _, m := range unread {
		if hint := didYouMean(m.Name, f.missed); hint != "" {
			hinted := *p
			if p.Field != m.Name {
				hinted.Detail += "; " + fmt.Sprintf(unknown, m.Name)
			}
			hinted.Detail += hint
			return &hinted
		}
	}
	return p
}

// Fail records a problem with a member, unless there is one already.
func (f *Members) Fail(name, format string, args ...any) {
	if f.Problem == nil {
		f.Problem = problem.Invalid(name, "%s: %s", name, fmt.Sprintf(format, args...))
	}
}

// Take reads a member. One that is null counts as not given.
func (f *Members) Take(name string) (codec.Value, bool) {
	v, ok := f.takeAny(name)
	return v, ok && v.Kind != codec.Null
}

// takeAny reads a member of any value, null included.
func (f *Members) takeAny(name string) (codec.Value, bool) {
	for i := f.taken; i < len(f.members); i++ {
		if m := f.members[i]; m.Name == name {
			f.members[i], f.members[f.taken] = f.members[f.taken], m
			f.taken++
			return m.Value, true
		}
	}

	resembles := func(m codec.Member) bool { return isNearMiss(m.Name, name) }
	if strings.HasSuffix(name, inMilliseconds) && slices.ContainsFunc(f.members[f.taken:], resembles) {
		f.missed = append(f.missed, name)
	}
	return codec.Value{}, false
}

// Require fails when a field is not there.
func (f *Members) Require(name string, there bool) {
	if !there {
		f.Fail(name, "is missing")
	}
}

// TakeKind reads a member that must be of a kind.
func (f *Members) TakeKind(name string, want codec.Kind) (codec.Value, bool) {
	v, ok := f.Take(name)
	if ok && v.Kind != want {
		f.Fail(name, "is %s: want %s", v.Kind, want)
		return codec.Value{}, false
	}
	return v, ok
}

// integer reads a whole number from low to high.
func (f *Members) integer(name string, low, high uint64) (uint64, bool) {
	v, ok := f.Take(name)
	if !ok {
		return 0, false
	}
	n, ok := v.Integer()
	if !ok || n < low || n > high {
		f.Fail(name, "want an integer from %d to %d", low, high)
		return 0, false
	}
	return n, true
}

// Text reads a string that must satisfy a rule.
func (f *Members) Text(name string, ok Rule) (string, bool) {
	v, there := f.TakeKind(name, codec.Text)
	if !there {
		return "", false
	}
	if complaint := ok(v.Text); complaint != "" {
		f.Fail(name, "%s", complaint)
		return "", false
	}
	return v.Text, true
}

// NamespaceOr takes the namespace of a request, or returns fallback if it names none.
func (f *Members) NamespaceOr(fallback string) string {
	if ns, ok := f.Text("ns", IsName); ok {
		return ns
	}
	return fallback
}

// LeaseID takes the id of the lease or mailbox that a request is about.
func (f *Members) LeaseID(name string) string {
	id, ok := f.Text(name, IsID)
	f.Require(name, ok)
	return id
}

// Peek returns a member that was not read yet, without reading it, or nil.
func (f *Members) Peek(name string) *codec.Value {
	for i := f.taken; i < len(f.members); i++ {
		if m := &f.members[i]; m.Name == name {
			return &m.Value
		}
	}
	return nil
}
