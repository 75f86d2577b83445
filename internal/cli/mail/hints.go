package mail

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// A device has one name as its id and as its owner, and messages can wait for either. While it is online, its mailbox
// has a copy of each message to the owner. These hints point from one place to the other.

// fetchOwner returns how many messages wait for an owner, and whether the id of that name gets copies of them.
func fetchOwner(ctx context.Context, r *command.Client, name string) (waiting int, getsCopies bool) {
	o, _, err := command.RequestJSON[wire.Owner](ctx, r, command.Request{Path: wire.PathOwners + "/" + url.PathEscape(name)})
	if err != nil {
		return 0, false
	}
	return o.Waiting, slices.ContainsFunc(o.Devices, func(l wire.Lease) bool { return l.ID == name })
}

// hintAtOwner points to the messages for an owner that the mailbox of the same name lacks.
func hintAtOwner(ctx context.Context, r *command.Client, ns string, m *wire.Mailbox) []string {
	waiting, getsCopies := fetchOwner(ctx, r, m.ID)
	if waiting == 0 || getsCopies && m.Pending >= waiting {
		return nil
	}
	return []string{fmt.Sprintf("the owner %s has %s: see rollcall mail list %s",
		m.ID, render.Count(uint64(waiting), "waiting message"), command.ShellWord(m.ID)+command.NSFlag(ns))}
}

// hintAtMailbox points to the messages for an id that the list of the same name lacks.
func hintAtMailbox(ctx context.Context, r *command.Client, ns, name string, listed int) []string {
	m, _, err := command.RequestJSON[wire.Mailbox](ctx, r, command.Request{Path: mailboxPath(name, "")})
	if err != nil || m.Pending == 0 {
		return nil
	}
	if m.Pending <= listed {
		if _, getsCopies := fetchOwner(ctx, r, name); getsCopies {
			return nil
		}
	}
	return []string{fmt.Sprintf("the mailbox of the id %s has %s: see rollcall mailbox list %s",
		name, render.Count(uint64(m.Pending), "pending message"), command.ShellWord(name)+command.NSFlag(ns))}
}
