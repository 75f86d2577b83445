// Package status says what state each thing of a cluster is in, since when, and why. The routes, and through them the
// commands and the dashboard, read it, and so do the metrics. docs/reference/status.md defines the words.
//
// lease.KindOf says what a lease is. A thing with an open incident has the state that the incident gives it. Any other
// thing has the state of its leases.
//
// # The follower
//
// Each node has one [Follower]. It reads the whole replica once (replay.go). From then on its work follows what
// changes: the events, the tables of jobs and drains (tables.go), and the incidents (incidents.go). A change marks a
// thing as stale in the roster of its namespace (roster.go). The stale things are then read again, and published as
// the namespace's next contents (contents.go). forget.go drops what the replica has dropped.
//
// # Snapshots
//
// A [Snapshot] does not change, and shares the contents of all unchanged namespaces with the one before it. When a
// request first needs a namespace, the snapshot lays the open incidents and the notices over its contents (namespace.go).
//
// The contents have the services, machines and jobs. There can be millions of things of the other kinds, so requests
// read those from the replica, page by page (list.go).
package status
