package params

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/policy"
)

// NewToken takes the members of a wire.NewToken, and binds the token to what they name. ns is the
// namespace of the request. Its complaints quote no value, since a token may have been pasted into
// the wrong place.
func (f *Members) NewToken(ns string, now time.Time) policy.Token {
	role, ok := f.Text("role", isRole)
	f.Require("role", ok)

	t := policy.Token{Role: role}
	t.Name, _ = f.Text("name", isTokenName)
	if backup, _ := f.TakeKind("backup", codec.Bool); backup.Text == "true" {
		t.Role = policy.BackupRole
	}

	t.Namespaces = f.tokenNamespaces(t.Role, ns)
	t.IDs = f.tokenIDs(role)
	t.Services = f.tokenServices(role)
	t.SendTo = f.bindings("send_to", isIDPattern)

	if len(t.SendTo) > 0 && role != wire.RoleDevice {
		f.Fail("send_to", "only the role device is bound to recipients: use that role, or name no recipient")
	}
	if t.Role == policy.BackupRole && (role != wire.RoleReader || t.IsBound()) {
		f.Fail("backup", "a token for backups has the role reader and no bindings, because a backup has the whole cluster")
	}

	if ms, _ := f.integer("expires_in_ms", 0, uint64(wire.MaxTokenLife.Milliseconds())); ms > 0 {
		t.ExpiresAt = now.UnixMilli() + int64(ms)
	}
	return t
}

// clusterRoles are the stored roles that serve the whole cluster, unless the token names namespaces.
var clusterRoles = []string{wire.RoleOperator, wire.RoleAdmin, policy.BackupRole}

// tokenNamespaces returns Token.Namespaces for a stored role.
func (f *Members) tokenNamespaces(role, current string) []string {
	named := f.bindings("namespaces", isNameOrAll)
	switch {
	case slices.Equal(named, []string{wire.All}):
		return nil
	case slices.Contains(named, wire.All):
		f.Fail("namespaces", "* stands for all namespaces: give it alone, or leave it out")
	case len(named) == 0 && !slices.Contains(clusterRoles, role):
		return []string{current}
	}
	return named
}

func isNameOrAll(text string) string {
	if text == wire.All {
		return ""
	}
	return IsName(text)
}

// tokenIDs returns Token.IDs for a role.
func (f *Members) tokenIDs(role string) []string {
	named := f.bindings("ids", isIDPattern)
	switch {
	case role == wire.RoleService && len(named) == 0:
		f.Fail("ids", "a service token needs the ids that it may hold, such as web-1 or web-*; * allows all")
	case role == wire.RoleDevice && (len(named) == 0 || slices.Contains(named, wire.All)):
		f.Fail("ids", "a device token needs the id of its device, such as valve-7: create a token for each device")
	}
	return named
}

// tokenServices returns Token.Services for a role.
func (f *Members) tokenServices(role string) []string {
	named := f.bindings("services", isServicePattern)
	switch {
	case role != wire.RoleService && role != wire.RoleDevice:
		return named
	case len(named) == 0:
		return []string{policy.NoService}
	case slices.Contains(named, wire.All):
		return nil // spares each request the check of its service
	}
	return named
}

// bindings takes a list of names or patterns that a token is bound to.
func (f *Members) bindings(name string, ok Rule) []string {
	v, _ := f.TakeKind(name, codec.List)
	if len(v.List) > wire.MaxTokenBindings {
		f.Fail(name, "%d are given: at most %d", len(v.List), wire.MaxTokenBindings)
		return nil
	}
	return f.appendTexts(nil, name, v.List, ok)
}
