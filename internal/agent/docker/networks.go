package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
)

// attachment is a container's interface in a network.
type attachment struct {
	NetworkID                             string
	IPAddress, GlobalIPv6Address, Gateway string
	Aliases                               []string
}

func (a attachment) address() string { return cmp.Or(a.IPAddress, a.GlobalIPv6Address) }

// chooseNetworks returns the networks of c that are best for its address, sorted by name. These are
// the network of the label, else those in which the agent has an interface, else all.
func (w *Watcher) chooseNetworks(ctx context.Context, r *run, labels map[string]string, c *container) ([]string, error) {
	wanted, networks := labels["rollcall.network"], c.NetworkSettings.Networks
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(networks)), func(name string) bool {
		return networks[name].address() == "" || wanted != "" && name != wanted && name != labels[composeProject]+"_"+wanted
	})
	switch {
	case len(names) == 0 && wanted != "":
		return nil, fmt.Errorf("it has no address in the network %.64q: connect it, or correct the label rollcall.network", wanted)
	case len(names) == 0:
		return nil, errors.New("it has no address: connect it to a network")
	case len(names) == 1:
		return names, nil
	}

	var shared []string
	isGateway := false
	local, _ := net.InterfaceAddrs() // without them no network is shared
	for _, name := range names {
		for _, a := range local {
			if subnet, ok := a.(*net.IPNet); ok && subnet.Contains(net.ParseIP(networks[name].address())) {
				shared, isGateway = append(shared, name), isGateway || subnet.IP.String() == networks[name].Gateway
			}
		}
	}
	if shared = slices.Compact(shared); len(shared) > 0 {
		names = shared
	}

	// The host is the gateway of its bridges, so sharing one says nothing. An agent in a container
	// was put into its networks on purpose, and its clients may be in an internal one.
	if len(names) > 1 && (isGateway || len(shared) == 0) {
		if open := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return w.isInternal(ctx, r, networks[name]) }); len(open) > 0 {
			names = open
		}
	}
	return names, nil
}

// isInternal tells whether a network is cut off from the outside.
func (w *Watcher) isInternal(ctx context.Context, r *run, a attachment) bool {
	if internal, known := r.internal[a.NetworkID]; known {
		return internal
	}

	var network struct{ Internal bool }
	if w.engine.get(ctx, "/networks/"+url.PathEscape(a.NetworkID), &network) != nil {
		return a.Gateway == "" // a proxy may refuse the route; since Docker 25, an internal network has no gateway
	}
	if r.internal == nil || len(r.internal) >= maxRemembered {
		r.internal = map[string]bool{}
	}
	r.internal[a.NetworkID] = network.Internal
	return network.Internal
}
