package ops

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
)

// completeAddress returns the address for a lease whose holder may have left the host to the node. from
// is the origin.Source of the request. The node that receives a request calls it, since no other node
// knows which machine "loopback" means.
//
//	address       from loopback     from elsewhere
//	missing       the node's host   stays missing
//	unspecified   the node's host   from
//
// A lease without a port keeps its address, and so does one that names a host.
func (s *Service) completeAddress(from netip.Addr, address string, port uint16) string {
	host, port := wire.SplitAddress(address, port)
	if port == 0 || !isUnspecified(host) {
		return address
	}

	switch {
	case from.IsLoopback():
		host = s.host
	case from.IsValid() && address != "":
		host = from.String()
	default:
		return address
	}

	if _, ownPort, err := net.SplitHostPort(address); err == nil && ownPort != "" {
		return net.JoinHostPort(host, ownPort)
	}
	return host
}

// isUnspecified reports whether a host is empty or stands for all interfaces.
func isUnspecified(host string) bool {
	if host == "" {
		return true
	}

	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsUnspecified()
}

// completeGrant completes the address of a lease that the caller registers for itself.
func (s *Service) completeGrant(from netip.Addr, c *registry.Grant) {
	if c.Spec.IsChild() {
		s.completeProxyGrant(from, c)
		return
	}
	c.Spec.Address = s.completeAddress(from, c.Spec.Address, c.Spec.Port)
}

// completeProxyGrant completes the address of a child or of a lease in a batch. Its holder may run on
// another machine than the caller, so a missing address stays missing.
func (s *Service) completeProxyGrant(from netip.Addr, c *registry.Grant) {
	if c.Spec.Address != "" {
		c.Spec.Address = s.completeAddress(from, c.Spec.Address, c.Spec.Port)
	}
}

// completeChange returns the address for a patch or a ping, in which nil keeps the lease's value and ""
// clears the address. It calls current only if the result depends on the lease.
func (s *Service) completeChange(from netip.Addr, address *string, port *uint16, current func() (lease.Spec, error)) (*string, error) {
	setsPort := port != nil && *port != 0

	switch {
	case address == nil && (!setsPort || !from.IsLoopback()):
		return nil, nil

	case address == nil:
		spec, err := current()
		if err != nil || spec.Address == "" && spec.IsChild() {
			return nil, err
		}
		if completed := s.completeAddress(from, spec.Address, *port); completed != spec.Address {
			return &completed, nil
		}
		return nil, nil

	case *address == "":
		return address, nil

	case port != nil:
		return new(s.completeAddress(from, *address, *port)), nil
	}

	if host, _ := wire.SplitAddress(*address, 0); !isUnspecified(host) {
		return address, nil
	}
	spec, err := current()
	return new(s.completeAddress(from, *address, spec.Port)), err
}

// completePatch completes the address of a patch.
func (s *Service) completePatch(ctx context.Context, from netip.Addr, p *registry.Patch) (err error) {
	p.Address, err = s.completeChange(from, p.Address, p.Port, func() (lease.Spec, error) {
		// An empty patch reads the lease in the order of the log. The replica may lack an address
		// that the previous frame of the same session is about to set.
		if t, ok := ctx.Value(turnKey{}).(*Turn); ok {
			t.await()
		}
		result, err := s.Node.Do(ctx, &registry.Patch{NS: p.NS, ID: p.ID, Epoch: p.Epoch}, backend.CommitOptions{})
		if err != nil {
			return lease.Spec{}, err
		}

		if err := s.refusal(&result, p.NS, p.ID, p.Epoch); err != nil {
			return lease.Spec{}, err
		}
		return result.Lease.Spec, nil
	})
	return err
}

// completePing completes the address of a ping.
func (s *Service) completePing(ctx context.Context, from netip.Addr, p *registry.Ping) (err error) {
	p.Address, err = s.completeChange(from, p.Address, p.Port, func() (spec lease.Spec, _ error) {
		if err := s.AwaitConsistency(ctx, backend.Leader); err != nil {
			return spec, err
		}

		s.Node.View(func(r *registry.Replica, _ time.Duration) { spec = r.InheritedByPing(p.NS, p.ID) })
		return spec, nil
	})
	return err
}
