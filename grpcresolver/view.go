package grpcresolver

import (
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// serviceView is what a watch has said about a service. It is safe for concurrent use.
type serviceView struct {
	mu       sync.Mutex
	current  map[string]string // address by id, "" if it gets no calls; nil before the first whole snapshot
	partial  map[string]string // the same of a snapshot whose last part has not arrived
	hadReady bool              // current has had an address since its snapshot
}

// dropPartial forgets an incomplete snapshot, whose watch has ended.
func (v *serviceView) dropPartial() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.partial = nil
}

func (v *serviceView) applyChange(c *clientsdk.Change) {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case c.Type == wire.EventSnapshot:
		v.applySnapshotPart(c)
	case v.current == nil:
	case c.Lease != nil && !c.LeavesFilter:
		address := ""
		if c.Type != "draining" { // a held lease that begins to drain keeps the state held
			address = v.nextAddress(c.Lease)
		}
		v.current[c.ID] = address
		v.hadReady = v.hadReady || address != ""
	case c.Certificate != nil || c.LeavesFilter:
		delete(v.current, c.ID)
	}
}

func (v *serviceView) applySnapshotPart(c *clientsdk.Change) {
	if v.partial == nil || c.Restarted {
		v.partial = make(map[string]string)
	}
	for i := range c.Leases {
		v.partial[c.Leases[i].ID] = v.nextAddress(&c.Leases[i])
	}
	if !c.More {
		v.current, v.partial = v.partial, nil
		v.hadReady = len(sortedAddresses(v.current)) > 0
	}
}

// nextAddress is readyAddress, except that a hold does not bring back an instance that drained.
// Nodes of the first release do not say so in the lease.
func (v *serviceView) nextAddress(l *wire.Lease) string {
	if before, known := v.current[l.ID]; known && before == "" && l.State == "held" {
		return ""
	}
	return readyAddress(l)
}

// readyAddress returns HOST:PORT, or "" if the instance should get no calls. A held instance
// gets calls: it may only be cut off from the registry, and gRPC skips servers that are down.
func readyAddress(l *wire.Lease) string {
	host := wire.BareHost(l.Address)
	if before, port, err := net.SplitHostPort(host); err == nil && strings.Trim(port, "0123456789") == "" {
		host = before // the port of the lease wins, as in DNS
	}
	if l.State == "draining" || l.WasDraining || host == "" || l.Port == 0 || net.ParseIP(host).IsUnspecified() {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(l.Port))
}

// listAddresses returns the addresses that get calls. An empty list is certain only if the
// watch saw the last instance go. An empty snapshot may be that of a node that lags, or of a
// new cluster with which nobody has registered yet.
func (v *serviceView) listAddresses() (addresses []string, certain bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return sortedAddresses(v.current), v.hadReady
}

func sortedAddresses(byID map[string]string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(maps.Values(byID))), func(a string) bool { return a == "" })
}
