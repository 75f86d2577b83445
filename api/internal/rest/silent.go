package rest

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/query"
)

// The pause after a scan for silent leases, which is 50 times its work or more
// (BenchmarkScans).
const (
	minSilentPause      = time.Second
	pausePerLease       = time.Microsecond
	pausePerSilentLease = 3 * time.Microsecond
)

// silentLeases has the silent leases of each namespace that has some.
type silentLeases map[string]*wire.SilentLeases

func scanSilent(node backend.Node) (silentLeases, time.Duration) {
	all := make(silentLeases)
	positions := scanReplica(node, stepSilent, func(l *query.SilentLease) {
		list := all[l.NS]
		if list == nil {
			list = new(wire.SilentLeases)
			all[l.NS] = list
		}
		if list.Total++; list.Total <= wire.MaxLimit {
			list.Silent = append(list.Silent, wire.SilentLease{ID: l.ID, Epoch: l.Epoch, TTLMS: int64(l.TTL), ExpiresInMS: l.RemainingMS})
		}
	})
	pause := time.Duration(positions) * pausePerLease
	for _, list := range all {
		slices.SortFunc(list.Silent, func(a, b wire.SilentLease) int { return strings.Compare(a.ID, b.ID) })
		pause += time.Duration(list.Total)*pausePerSilentLease + time.Duration(len(list.Silent))*pausePerListed
	}
	return all, max(minSilentPause, pause)
}

// GetSilent lists the leases that were not renewed for more than half their TTL.
func (s *Lists) GetSilent(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	res, err := s.silent.resultFor(ctx, s.Service, r, 0)
	if err != nil {
		return exchange.Response{}, err
	}
	body := wire.SilentLeases{Silent: []wire.SilentLease{}, AgeMS: res.ageMS()}
	if list := res.value[r.NS]; list != nil {
		body.Silent, body.Total = slices.Clone(list.Silent), list.Total
	}
	for i := range body.Silent {
		l := &body.Silent[i]
		l.ExpiresInMS = max(0, l.ExpiresInMS-body.AgeMS)
	}
	return exchange.OK(body), nil
}

func stepSilent(r *registry.Replica, from int, mono time.Duration, found []query.SilentLease) ([]query.SilentLease, int, bool) {
	return r.Query().ScanSilent(from, mono, found)
}
