// Package thing has the words for what users run, and for its states. Routes, commands, alerts and metrics
// all use these words. docs/reference/status.md defines them.
package thing

import (
	"slices"
	"strconv"
)

// The kinds of things.
const (
	Machine  = "machine"
	Service  = "service"
	Instance = "instance"
	Job      = "job"
	Lock     = "lock"
	Device   = "device"
	Room     = "room"
	Person   = "person"

	// Things of these kinds are listed only while they have an incident.
	Namespace   = "namespace" // it has too many open incidents
	Node        = "node"      // a voter of the cluster
	Space       = "space"     // the disks, the memory and the mail capacity of the cluster
	Bootstrap   = "bootstrap" // the flags with which a node would bootstrap a cluster
	Receiver    = "receiver"
	Certificate = "certificate"
	Check       = "check"   // the checks of one instance or machine that warn
	Release     = "release" // a program that has never passed its check
	Client      = "client"  // a host that abandons per-request locks
	Mail        = "mail"    // the messages for one mailbox, or for a fleet of them
)

// Kinds has all kinds, in the order of a list.
var Kinds = []string{Namespace, Node, Space, Bootstrap, Receiver, Machine, Service, Instance, Release, Check, Certificate, Mail, Job, Lock, Client, Device, Room, Person}

// Reported has the kinds of an availability report, in its order.
var Reported = []string{Service, Machine, Job}

// The states. Jobs also have those of wire.Job.
const (
	Down        = "down"
	Dead        = "dead"
	Unreachable = "unreachable"
	Missing     = "missing"
	Failed      = "failed"
	Hung        = "hung"
	Late        = "late"
	Vacant      = "vacant"
	Failing     = "failing"
	Restarting  = "restarting"
	Unhealthy   = "unhealthy"
	Degraded    = "degraded"
	Stuck       = "stuck"
	Full        = "full"
	Expired     = "expired"
	Expiring    = "expiring"
	Warning     = "warning"
	Unknown     = "unknown"
	Flapping    = "flapping"
	Recovering  = "recovering"
	Blocked     = "blocked"
	Starting    = "starting"
	Draining    = "draining"
	Stopped     = "stopped"
	Paused      = "paused"
	Waiting     = "waiting"
	Running     = "running"
	OK          = "ok"
	Up          = "up"
	Held        = "held"
	Free        = "free"
	Occupied    = "occupied"
	Empty       = "empty"
	Online      = "online"
	Offline     = "offline"
)

// States has all states, roughly the worst first.
var States = []string{
	Down, Dead, Unreachable, Missing, Failed, Hung, Late, Vacant, Failing, Restarting, Unhealthy, Degraded, Stuck, Full, Expired, Warning, Expiring, Unknown, Flapping, Recovering,
	Blocked, Starting, Draining, Stopped, Paused, Waiting, Running, OK, Up, Held, Free, Occupied, Empty, Online, Offline,
}

// IsBack reports whether a thing in a state is healthy again, although its incident is still open.
func IsBack(state string) bool { return state == Recovering || state == Flapping }

// IsUrgent reports whether a thing has a critical incident, and is not healthy again. Lists put such things first.
func IsUrgent(severity, state string) bool { return severity == "critical" && !IsBack(state) }

// Plural returns the plural of a kind.
func Plural(kind string) string {
	switch kind {
	case Person:
		return "people"
	case Mail, Space, Bootstrap:
		return kind
	}
	return kind + "s"
}

// Count returns words such as "1 service" or "2 people".
func Count(n int, kind string) string {
	if kind == Mail {
		return "mail in " + Count(n, "incident") // each is about one mailbox, or about a fleet
	}
	if n == 1 {
		return "1 " + kind
	}
	return strconv.Itoa(n) + " " + Plural(kind)
}

// Title returns words such as "service web" or "mail for web-1".
func Title(kind, name string) string {
	switch kind {
	case Mail:
		return "mail for " + name
	case Space:
		return "the " + name
	case Bootstrap:
		return Title(Node, name)
	}
	return kind + " " + name
}

// ParseKind returns the kind that a word names in the singular or the plural, or "".
func ParseKind(word string) string {
	if i := slices.IndexFunc(Kinds, func(kind string) bool { return word == kind || word == Plural(kind) }); i >= 0 {
		return Kinds[i]
	}
	return ""
}

// Predicate returns what follows the name of one thing in a state, such as "is down" or "has failed".
func Predicate(state string) string {
	switch state {
	case Failed, Expired:
		return "has " + state
	case Failing, Restarting:
		return "keeps " + state
	case Warning:
		return "warns"
	}
	return "is " + state
}

// PluralPredicate is Predicate for several things.
func PluralPredicate(state string) string {
	switch state {
	case Failed, Expired:
		return "have " + state
	case Failing, Restarting:
		return "keep " + state
	case Warning:
		return "warn"
	}
	return "are " + state
}
