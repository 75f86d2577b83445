package access

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
)

// A device may be stolen, so its token reaches only its own leases and mail. Its role grants no list
// and no watch. This file has the further rules, which admit every caller that is no device.

// IsDevice reports whether the caller has a token of the role device.
func (c Caller) IsDevice() bool { return c.Token != nil && c.Token.Role == wire.RoleDevice }

// RefuseDevice refuses a device. what names a request that no device may send.
func (g *Guard) RefuseDevice(who Caller, permission, ns, what string) error {
	if !who.IsDevice() {
		return nil
	}

	return g.forbid(who, permission, ns, AnyID, denial{
		text:    "has the role device, which does not allow " + what + ": use a token of another role",
		subcode: wire.SubcodeMissingPermission,
	})
}

// AuthorizeSendTo refuses a message of a device to an id or an owner that its token does not name.
func (g *Guard) AuthorizeSendTo(who Caller, ns, recipient string) error {
	if !who.IsDevice() {
		return nil
	}

	named := who.Token.SendTo
	if slices.ContainsFunc(named, func(pattern string) bool { return MatchesID(pattern, recipient) }) {
		return nil
	}

	has := "names no recipient"
	if len(named) > 0 {
		has = "may send only to " + strings.Join(named, ", ")
	}
	return g.forbid(who, PermissionSend, ns, recipient, denial{
		text:    has + ": use another token, created with --send-to " + problem.Quote(recipient),
		subcode: wire.SubcodeBoundToIDs,
	})
}

// defaultSender returns the from of a message that has none. A device cannot send anonymously: its
// message is from the first id or pattern of its token.
func (c Caller) defaultSender() string {
	if !c.IsDevice() {
		return ""
	}
	return strings.TrimSuffix(c.Token.OwnID(), wire.All)
}
