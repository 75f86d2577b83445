package grpcresolver

import (
	"fmt"
	"slices"
	"sync"

	"google.golang.org/grpc/resolver"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// serviceResolver resolves one target.
type serviceResolver struct {
	client  *clientsdk.Client
	view    *clientsdk.View
	channel resolver.ClientConn
	running sync.WaitGroup

	// Only updateChannel uses these.
	resolved  bool     // gRPC has got a list
	published []string // the last one
}

// ResolveNow does nothing, since the view brings each change unasked.
func (*serviceResolver) ResolveNow(resolver.ResolveNowOptions) {}

// Close ends the view and waits for the goroutines.
func (r *serviceResolver) Close() {
	r.client.Close()
	r.running.Wait()
}

// updateChannel gives gRPC each list of the view. Until there is one it reports why, since
// calls would otherwise wait for their deadline and not name the reason.
func (r *serviceResolver) updateChannel() {
	for {
		leases, changed := r.view.List()
		if leases != nil {
			r.publishAddresses(readyAddresses(leases))
		} else if err := r.view.Err(); err != nil {
			r.channel.ReportError(fmt.Errorf("rollcall: resolve %s: %w", r.view.Service(), err))
		}
		select {
		case <-changed:
		case <-r.view.Done():
			return
		}
	}
}

// readyAddresses includes held instances: they may only be cut off from the registry, and gRPC
// skips servers that are down.
func readyAddresses(leases []wire.Lease) []string {
	var addresses []string
	for i := range leases {
		if address := clientsdk.ReadyAddress(&leases[i]); address != "" {
			addresses = append(addresses, address)
		}
	}
	slices.Sort(addresses)
	return slices.Compact(addresses)
}

func (r *serviceResolver) publishAddresses(addresses []string) {
	if r.resolved && slices.Equal(addresses, r.published) {
		return
	}
	r.resolved, r.published = true, addresses
	var state resolver.State
	for _, address := range addresses {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address}) // for older balancers
		state.Endpoints = append(state.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{{Addr: address}}})
	}
	_ = r.channel.UpdateState(state) // an error asks for another list, and the view brings that when there is one
}
