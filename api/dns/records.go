package dns

import (
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	records "github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// This file reads the records of the Consul API: nodes, and the weights of services.

// record is what DNS needs of the record of a node or a service.
type record struct {
	warns bool // a check has the status warning

	// Of a node:
	target target
	texts  []string // its meta

	// Of a service:
	weights records.Weights
	onNode  string
}

// findRecord returns the record with a key, or nil. It decodes each revision once.
func (c *catalog) findRecord(ns, key string) *record {
	var (
		l     lease.Lease
		alive bool
	)
	ns = records.RecordNS(ns)
	c.node.View(func(r *registry.Replica, _ time.Duration) { l, alive = r.Leases().Get(ns, key) })
	if !alive {
		return nil
	}
	return c.records.load(ns+"/"+key, l.Revision, func() (*record, int) {
		const bytesPerItem = 16
		return newRecord(records.DecodeRecord(&l)), min(len(l.Spec.Address)/bytesPerItem, smallSize)
	})
}

func newRecord(stored *records.Record) *record {
	if stored == nil {
		return nil
	}
	r := &record{onNode: stored.OnNode}
	r.warns = slices.ContainsFunc(stored.Checks, func(c records.Check) bool { return c.Status == records.Warning })
	if stored.Service != nil {
		r.weights = stored.Service.Weights
	}
	if n := stored.Node; n != nil {
		r.target = parseTarget(n.Address, 0)
		r.target.port = 0 // a node has no SRV record
		for _, key := range slices.Sorted(maps.Keys(n.Meta)) {
			r.texts = append(r.texts, textOfMeta(key, n.Meta[key]))
		}
	}
	return r
}

var keyQuotes = strings.NewReplacer("`", "``", "=", "`=")

// textOfMeta returns a pair in the form of RFC 1464. As in Consul, a key that begins with
// rfc1035- stands for its value alone.
func textOfMeta(key, value string) string {
	if strings.HasPrefix(foldCase(key), "rfc1035-") {
		return value
	}
	return keyQuotes.Replace(key) + "=" + strings.ReplaceAll(value, "`", "``")
}

// weightOf returns the weight of an SRV record. It is not part of the copy of a service, because
// a check that turns to warning changes no lease of the service.
func (c *catalog) weightOf(in *instance) uint16 {
	if in.registration == nil {
		return in.weight
	}
	ns := in.registration.NS
	r := c.findRecord(ns, records.ServicePrefix+in.registration.ID)
	if r == nil {
		return in.weight
	}
	weight := r.weights.Passing
	if r.weights.Warning != weight && (r.warns || c.nodeWarns(ns, r.onNode)) {
		weight = r.weights.Warning
	}
	return clampWeight(weight)
}

func clampWeight(weight int) uint16 { return uint16(min(max(weight, 0), math.MaxUint16)) }

// nodeWarns is false for the shared node, whose checks affect no service.
func (c *catalog) nodeWarns(ns, onNode string) bool {
	if onNode == "" {
		return false
	}
	node := c.findRecord(ns, records.NodeKey(onNode))
	return node != nil && node.warns
}

// findNode returns the record of a node by its name in lower case. If there is none, it tells
// whether there are names below this one.
func (c *catalog) findNode(name string) (found *record, isParent bool) {
	ns := c.consulNamespace
	if name == c.sharedName {
		if found = c.findRecord(ns, records.NodeKey("")); found == nil {
			found = &record{target: target{addr: c.self}}
		}
		return found, false
	}
	if found = c.findRecord(ns, records.NodeKey(name)); found != nil {
		return found, false
	}
	var revision uint64
	c.node.View(func(r *registry.Replica, _ time.Duration) { revision = r.Revision() })
	dir := c.directories.load(records.RecordNS(ns), revision, c.readNodeNames)
	return dir.findNode(name, func(spelling string) *record { return c.findRecord(ns, records.NodeKey(spelling)) })
}

// readNodeNames reads the keys of the nodes, which are a range of the index, and no other record.
func (c *catalog) readNodeNames() (dir *directory, size int) {
	dir = newDirectory()
	dir.addName(c.sharedName)
	c.eachRow(query.Query{NS: records.RecordNS(c.consulNamespace), Prefix: records.NodePrefix}, func(row *query.Row) {
		dir.addName(strings.Clone(records.IDOfKey(row.ID()))) // the id shares its memory with the record
		size++
	})
	return dir, size
}

// registrationOf names the lease of an instance that has a record, or is nil.
func registrationOf(row *query.Row, spec *lease.Spec) *core.Identity {
	if !records.IsMarked(&lease.Lease{Spec: *spec}) {
		return nil
	}
	return &core.Identity{NS: row.NS, ID: row.ID()}
}
