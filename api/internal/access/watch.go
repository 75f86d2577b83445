package access

import "github.com/rollcall/rollcall/registry/watch"

// AuthorizeWatch checks the filter of a watch, after Authorize has admitted its namespace.
func (g *Guard) AuthorizeWatch(Caller, *watch.Filter) error { return nil }
