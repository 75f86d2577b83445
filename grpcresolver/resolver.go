package grpcresolver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/resolver"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/backoff"
	"github.com/rollcall/rollcall/internal/notify"
)

const (
	// emptyGrace is how long the last addresses outlive an empty snapshot. In this time the
	// instances register again with a cluster that was restored or founded anew.
	emptyGrace = 30 * time.Second

	// The pause after a refused watch or a failed read doubles from firstPause to maxPause.
	firstPause = time.Second
	maxPause   = 30 * time.Second
)

var pauses = backoff.Exponential{First: firstPause, Max: maxPause}

// serviceResolver resolves one target. One goroutine follows the watch and another informs
// gRPC, so that a burst of events makes few updates.
type serviceResolver struct {
	client  *clientsdk.Client
	query   clientsdk.WatchQuery
	channel resolver.ClientConn
	log     *slog.Logger

	view    serviceView
	changed chan struct{} // has a value if view changed since updateChannel read it
	stop    context.CancelFunc
	running sync.WaitGroup

	// Only updateChannel uses these.
	resolved  bool     // gRPC has got a list
	published []string // the last one
}

func (r *serviceResolver) start() {
	ctx, stop := context.WithCancel(context.Background())
	r.stop = stop
	r.running.Go(func() { r.watchService(ctx) })
	r.running.Go(func() { r.updateChannel(ctx) })
}

// ResolveNow does nothing, since the watch brings each change unasked.
func (*serviceResolver) ResolveNow(resolver.ResolveNowOptions) {}

// Close ends the watch and waits for the goroutines.
func (r *serviceResolver) Close() {
	r.stop()
	r.running.Wait()
	r.client.Close()
}

// watchService keeps the view current. The SDK moves between nodes by itself. Its watch ends
// only by a refusal, which an operator may repair, so a new one follows.
func (r *serviceResolver) watchService(ctx context.Context) {
	for pause := firstPause; ctx.Err() == nil; pause = pauses.Next(pause) {
		for change, err := range r.client.Watch(ctx, r.query) {
			if err != nil {
				r.logFailure(ctx, err)
				break
			}
			pause = firstPause
			r.view.applyChange(&change)
			if !change.More {
				notify.Wake(r.changed)
			}
		}
		r.view.dropPartial()
		backoff.Sleep(ctx, backoff.HalfJitter(pause))
	}
}

// updateChannel gives gRPC each view that is certain. While the view is not, it asks the
// cluster whether the service is empty. That also finds the reason when no snapshot comes,
// without which calls would wait until their deadline and not say why.
func (r *serviceResolver) updateChannel(ctx context.Context) {
	pause := firstPause
	check := time.After(pause) // nil while no check is due
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.changed:
			switch addresses, certain := r.view.listAddresses(); {
			case certain:
				r.publishAddresses(addresses)
				check, pause = nil, firstPause
			case !r.resolved:
				check = time.After(0)
			case check == nil:
				check = time.After(emptyGrace)
			}
		case <-check:
			if check = nil; !r.settleEmptyView(ctx) {
				check, pause = time.After(backoff.HalfJitter(pause)), pauses.Next(pause)
			}
		}
	}
}

// settleEmptyView tells gRPC that the service is empty if a quorum confirms it, and reports
// whether it did.
func (r *serviceResolver) settleEmptyView(ctx context.Context) bool {
	err := r.confirmEmpty(ctx)
	switch _, certain := r.view.listAddresses(); {
	case certain || ctx.Err() != nil || errors.Is(err, errNotEmpty): // the watch has, or will have, better news
	case err == nil:
		r.publishAddresses(nil)
		return true
	case len(r.published) == 0:
		r.channel.ReportError(fmt.Errorf("rollcall: resolve %s: %w", r.query.Service, err))
	default:
		r.logFailure(ctx, err)
	}
	return false
}

var errNotEmpty = errors.New("the service has instances")

func (r *serviceResolver) confirmEmpty(ctx context.Context) error {
	query := clientsdk.Query{Service: r.query.Service, Tags: r.query.Tags}
	for lease, err := range r.client.AliveAll(ctx, query, clientsdk.Linearizable) {
		if err != nil {
			return err
		}
		if readyAddress(&lease) != "" {
			return errNotEmpty
		}
	}
	return nil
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
	_ = r.channel.UpdateState(state) // an error asks for another list, and the watch brings that when there is one
}

func (r *serviceResolver) logFailure(ctx context.Context, err error) {
	if ctx.Err() == nil {
		r.log.Warn("the gRPC resolver cannot read the registry; it keeps its addresses and tries again", "error", err)
	}
}
