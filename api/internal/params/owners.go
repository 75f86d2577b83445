package params

import (
	"strconv"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/registry/presence"
)

// OwnerPrefix selects owners by the start of their names. Unlike Prefix, it may contain spaces.
const OwnerPrefix = "owner_prefix"

func isOwnerPrefix(text string) string {
	if text == "." || text == ".." {
		return ""
	}
	return IsOwner(text)
}

// Owners returns the filters of a list of owners, and their canonical form.
func (q *Query) Owners(ns string) (presence.OwnerQuery, ListKey) {
	all := len(q.Values[State]) == 0
	list := presence.OwnerQuery{NS: ns, Prefix: q.Text(OwnerPrefix, isOwnerPrefix), Online: all, Offline: all}
	for _, state := range q.Values[State] {
		switch state {
		case "online":
			list.Online = true
		case "offline":
			list.Offline = true
		default:
			q.Fail(State, "state %s: want online or offline", problem.Quote(state))
		}
	}
	return list, ListKey("owners").With(ns, list.Prefix, strconv.FormatBool(list.Online), strconv.FormatBool(list.Offline))
}
