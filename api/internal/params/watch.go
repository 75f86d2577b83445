package params

import (
	"net/url"
	"slices"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/watch"
)

// View is the parameter that selects what a watch reports.
const View = "view"

var views = map[string]watch.View{
	"": watch.ViewLeases, wire.ViewLeases: watch.ViewLeases, wire.ViewOwners: watch.ViewOwners, wire.ViewCount: watch.ViewCount,
	wire.ViewStatus: watch.ViewOwners, wire.ViewPeople: watch.ViewPeople,
}

func isView(text string) string {
	if _, known := views[text]; !known {
		return "want leases, owners, status, count or people"
	}
	return ""
}

// WatchFilter returns the filter of a watch.
func (q *Query) WatchFilter(ns string) watch.Filter {
	filter := watch.Filter{
		NS: ns, Service: q.Text(Service, IsService), Prefix: q.Text(Prefix, IsPrefix), Tags: q.Tags(), View: views[q.Text(View, isView)],
		Statuses: q.Values.Get(View) == wire.ViewStatus,
	}
	fail := func(name, complaint string) { q.Fail(name, "%s: %s", name, complaint) }
	if given := q.Values[ID]; len(given) != 1 || given[0] != "" { // a single empty id counts as none
		filter.IDs = checkNames(ID, IsID, splitCommas(given), fail)
	}
	filter.Owners = checkNames(Owner, IsOwner, splitCommas(q.Values[Owner]), fail)
	if filter.View == watch.ViewPeople {
		fail(View, "the view people needs a WebSocket: open "+wire.PathSession)
	}
	completeFilter(&filter, fail)
	return filter
}

func splitCommas(values []string) (names []string) {
	for _, list := range values {
		names = append(names, wire.SplitOwners(list)...)
	}
	return names
}

// WatchFilter takes the members of a watch request. If named is true, events begin
// after that revision; if not, the watch begins with a snapshot.
func (f *Members) WatchFilter(ns string) (filter watch.Filter, after uint64, named bool) {
	fail := func(name, complaint string) { f.Fail(name, "%s", complaint) }
	filter.NS = ns
	filter.Service, _ = f.Text(Service, IsService)
	filter.IDs = checkNames(ID, IsID, f.names(ID), fail)
	filter.Owners = checkNames(Owner, IsOwner, f.names(Owner), fail)
	filter.Prefix, _ = f.Text(Prefix, IsPrefix)
	if v := f.Peek(Tag); v != nil && v.Kind == codec.Text { // one tag stands for a list of it
		*v = codec.Value{Kind: codec.List, List: []codec.Value{*v}}
	}
	filter.Tags, _ = f.tags(Tag)
	view, _ := f.Text(View, isView)
	filter.View, filter.Statuses = views[view], view == wire.ViewStatus
	completeFilter(&filter, fail)
	after, named = f.integer(After, 0, wire.Unknown)
	return filter, after, named
}

// AddBody adds the members of a body as further parameters, of which only known ones are allowed.
// A list stands for a repeated parameter; null and false stand for none.
func (q *Query) AddBody(body *Members, known []string) error {
	if q.Values == nil {
		q.Values = make(url.Values)
	}
	for _, name := range known {
		v, given := body.Take(name)
		switch {
		case !given, v.Kind == codec.Bool && v.Text == "false":
		case q.Values.Has(name):
			body.Fail(name, "is in the query and in the body: give it only once")
		case isRepeatable(name, known):
			q.Values[name] = body.texts(name, v)
		case v.Kind == codec.Text, v.Kind == codec.Number, v.Kind == codec.Bool:
			q.Values.Set(name, v.Text)
		default:
			body.Fail(name, "is %s: want a single value", v.Kind)
		}
	}
	return body.Done()
}

// names takes an id or an owner, or a list of them.
func (f *Members) names(member string) []string {
	if v, given := f.Take(member); given {
		return f.texts(member, v)
	}
	return nil
}

// texts returns the strings of a member that is one string, or a list of them. Only a list of
// tags may be empty: an empty list of names must not select everybody.
func (f *Members) texts(member string, v codec.Value) (texts []string) {
	switch {
	case v.Kind == codec.Text:
		return []string{v.Text}
	case v.Kind != codec.List:
		f.Fail(member, "is %s: want a string or a list of strings", v.Kind)
	case len(v.List) == 0 && member != Tag:
		f.Fail(member, "the list is empty: want at least one")
	}
	for i, item := range v.List {
		if item.Kind != codec.Text {
			f.Fail(member, "number %d is %s: want a string", i, item.Kind)
		}
		texts = append(texts, item.Text)
	}
	return texts
}

// checkNames checks a list of ids or owners, and returns it sorted, with each name once.
func checkNames(field string, rule Rule, names []string, fail func(field, complaint string)) []string {
	for _, name := range names {
		complaint := rule(name)
		if complaint == "" {
			continue
		}
		if len(names) > 1 {
			complaint = problem.Quote(name) + ": " + complaint
		}
		fail(field, complaint)
		return nil
	}
	slices.Sort(names)
	if names = slices.Compact(names); len(names) > wire.MaxNames {
		fail(field, "want at most 1,000 in one watch: open another for the rest")
	}
	return names
}

// completeFilter checks that the conditions of a filter fit together, and moves a single id to ID.
func completeFilter(f *watch.Filter, fail func(field, complaint string)) {
	narrowed := len(f.IDs) > 0 || f.Prefix != "" || len(f.Tags) > 0
	switch {
	case len(f.IDs) > 0 && len(f.Owners) > 0:
		fail(Owner, "a watch names either ids or owners: open one for each")
	case f.View == watch.ViewOwners && len(f.Owners) == 0:
		fail(Owner, "is missing: the view owners needs the owners to follow")
	case f.View == watch.ViewOwners && (narrowed || f.Service != ""):
		fail(View, "the view owners takes no filter but owner")
	case f.View == watch.ViewCount && (narrowed || len(f.Owners) > 0):
		fail(View, "the view count takes no filter but service")
	case f.View == watch.ViewPeople && (narrowed || len(f.Owners) > 0 || f.Service == ""):
		fail(Service, "the view people needs a service, and takes no other filter")
	}
	if len(f.IDs) == 1 {
		f.ID, f.IDs = f.IDs[0], nil
	}
}
