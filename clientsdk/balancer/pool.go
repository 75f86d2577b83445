package balancer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sony/gobreaker/v2"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// reloadPause is the least time between two reloads, for each 100 leases. Without it, every
// request during a burst of events would pay for the whole list.
const reloadPause = time.Millisecond

// errNoVerdict is the outcome of a try that says nothing about its instance.
var errNoVerdict = errors.New("the caller ended the request")

// instance is an address that takes requests.
type instance struct {
	address string
	id      string // of its lease
	epoch   uint64 // of its lease; a process that restarts at the same address gets a new breaker
	breaker *gobreaker.TwoStepCircuitBreaker[struct{}]
}

// members are the instances of one list of the view. They are immutable.
type members struct {
	alive, held []*instance
	byAddress   map[string]*instance
	leases      []wire.Lease // sorted by id
	registered  int          // leases, without those of tickets
	changed     <-chan struct{}
	keepUntil   time.Time
}

// lists reports whether the lease of an instance is still alive, held or draining.
func (m *members) lists(in *instance) bool {
	i := sort.Search(len(m.leases), func(i int) bool { return m.leases[i].ID >= in.id })
	return i < len(m.leases) && m.leases[i].ID == in.id && m.leases[i].Epoch == in.epoch
}

// hasOther reports whether an instance outside of tried takes requests.
func (m *members) hasOther(tried []string) bool {
	for address := range m.byAddress {
		if !slices.Contains(tried, address) {
			return true
		}
	}
	return false
}

// pool chooses among the instances of a view. It has no goroutine: the first request after a
// change reloads the list, which also drops the breakers of instances that have gone.
type pool struct {
	view   *clientsdk.View
	config Config
	turn   atomic.Uint64

	members   atomic.Pointer[members]
	reloading sync.Mutex // held while members is replaced
}

func newPool(view *clientsdk.View, config Config) *pool {
	p := &pool{view: view, config: config}
	p.turn.Store(uint64(rand.Uint32())) // so that short-lived clients do not all begin with one instance
	p.members.Store(p.load(nil))
	return p
}

// current returns the members, or an error if there are none.
func (p *pool) current() (*members, error) {
	if notify.Closed(p.view.Done()) {
		return nil, fmt.Errorf("%w: %w", ErrNoInstance, p.view.Err())
	}
	m := p.reload()
	if len(m.byAddress) > 0 {
		return m, nil
	}
	reason := "none is registered"
	if m.leases == nil {
		reason = "the view has no list yet"
	} else if m.registered > 0 {
		reason = fmt.Sprintf("all that are registered (%d) drain, or lack an address or a port", m.registered)
	}
	if err := p.view.Err(); err != nil {
		return nil, fmt.Errorf("%w: %s, and the registry cannot be read: %w", ErrNoInstance, reason, err)
	}
	return nil, fmt.Errorf("%w: %s", ErrNoInstance, reason)
}

// reload returns the members, after replacing them if the view has changed. Other requests do
// not wait for that, unless they would fail.
func (p *pool) reload() *members {
	switch m := p.members.Load(); {
	case !notify.Closed(m.changed):
		return m
	case len(m.byAddress) == 0:
		p.reloading.Lock()
	case time.Now().Before(m.keepUntil) || !p.reloading.TryLock():
		return m
	}
	defer p.reloading.Unlock()
	if m := p.members.Load(); notify.Closed(m.changed) {
		p.members.Store(p.load(m.byAddress))
	}
	return p.members.Load()
}

// load reads the view's list. Known instances keep their breakers. Of several leases with one
// address the newest counts, since the others are those of its earlier processes.
func (p *pool) load(known map[string]*instance) *members {
	m := &members{byAddress: make(map[string]*instance, len(known))}
	m.leases, m.changed = p.view.List()
	addresses := make([]string, len(m.leases))
	newest := make(map[string]int, len(m.leases))
	for i := range m.leases {
		if !m.leases[i].ByTicket() {
			m.registered++
		}
		addresses[i] = clientsdk.ReadyAddress(&m.leases[i])
		if j, ok := newest[addresses[i]]; !ok || m.leases[i].Epoch > m.leases[j].Epoch {
			newest[addresses[i]] = i
		}
	}
	for i, address := range addresses {
		if address == "" || strings.ContainsAny(address, "/ ") || newest[address] != i { // a path or a URL is no host
			continue
		}
		in := known[address]
		if l := &m.leases[i]; in == nil || in.id != l.ID || in.epoch != l.Epoch {
			in = p.newInstance(address, l)
		}
		if m.byAddress[address] = in; m.leases[i].State == "held" {
			m.held = append(m.held, in)
		} else {
			m.alive = append(m.alive, in)
		}
	}
	m.keepUntil = time.Now().Add(time.Duration(len(m.leases)/100) * reloadPause)
	return m
}

func (p *pool) newInstance(address string, l *wire.Lease) *instance {
	breaker := gobreaker.NewTwoStepCircuitBreaker[struct{}](gobreaker.Settings{
		Name: address, Timeout: p.config.BreakFor,
		ReadyToTrip:   func(c gobreaker.Counts) bool { return int(c.ConsecutiveFailures) >= p.config.BreakAfter },
		IsExcluded:    func(err error) bool { return errors.Is(err, errNoVerdict) },
		OnStateChange: p.logChange,
	})
	return &instance{address: address, id: l.ID, epoch: l.Epoch, breaker: breaker}
}

// logChange logs when an instance begins to fail and when it has recovered. The tests in between
// repeat every BreakFor, so they are only for debugging.
func (p *pool) logChange(address string, from, to gobreaker.State) {
	level := slog.LevelDebug
	if from == gobreaker.StateClosed {
		level = slog.LevelWarn
	} else if to == gobreaker.StateClosed {
		level = slog.LevelInfo
	}

	log := cmp.Or(p.config.Logger, slog.Default())
	log.Log(context.Background(), level, "rollcall balancer: a circuit breaker has changed its state",
		"host", p.config.Host, "instance", address, "state", to.String())
}

// pick returns an address that is not among the tried ones, or "". Alive instances come before
// held ones. With lastResort, those with an open breaker follow. The caller must call report
// once, with the outcome of its try.
func (p *pool) pick(m *members, tried []string, lastResort bool) (address string, report func(error)) {
	start := uint64(rand.Uint32()) // a retry takes no turn, or some instances would get only retries
	if len(tried) == 0 {
		start = p.turn.Add(1)
	}
	for _, group := range [][]*instance{m.alive, m.held} {
		for i := range uint64(len(group)) {
			in := group[(start+i)%uint64(len(group))]
			if slices.Contains(tried, in.address) {
				continue
			}
			if report, err := in.breaker.Allow(); err == nil {
				if len(tried) == 0 {
					p.turn.Add(i) // or the instance after an open breaker would get two turns
				}
				return in.address, report
			}
			if lastResort && address == "" {
				address = in.address
			}
		}
	}
	return address, func(error) {}
}
