package api

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// madeIDs is the UUID namespace of ids that follow from an Idempotency-Key.
var madeIDs = uuid.MustParse("3f1cf4a8-7c0e-4d52-9a63-0d5b7f6f2b11")

// makeID makes an id: from an Idempotency-Key, so that a repeated request means
// the same lease, or at random.
func makeID(ns, key string) string {
	if key == "" {
		return uuid.NewString()
	}
	return uuid.NewSHA1(madeIDs, []byte(ns+"\x00"+key)).String()
}

// newLease is the part of a registration that each transport has in a place of its
// own: in the path and the headers of a request, or among the members of a frame.
type newLease struct {
	who        caller
	ns, id     string
	key        string // the Idempotency-Key
	onlyAbsent bool   // an id that is alive is not taken over
	// admit is asked once the registration is known to be valid; nil admits it.
	admit func() error
}

// registerLease registers a lease as f, a wire.Registration, describes it. created
// is true when the id was not alive before.
func (s *Server) registerLease(ctx context.Context, l *newLease, f *fields) (grant wire.Grant, created bool, err error) {
	cmd := f.grant(s.limits)
	if err := f.done(); err != nil {
		return grant, false, err
	}
	if l.admit != nil {
		if err := l.admit(); err != nil {
			return grant, false, err
		}
	}
	cmd.NS, cmd.ID, cmd.Key, cmd.IfAbsent = l.ns, l.id, l.key, l.onlyAbsent
	result, err := s.commit(ctx, cmd)
	s.auditGrant(l.who, cmd, &result, err)
	if err != nil {
		return grant, false, err
	}
	if err := refused(&result, l.ns, l.id, 0); err != nil {
		return grant, false, err
	}
	s.rtts.forget(result.ReplacedEpoch)
	return showGrant(&result), result.Created && result.Code == registry.OK, nil
}

// updateLease changes what f, a wire.Patch, names.
func (s *Server) updateLease(ctx context.Context, who caller, ns, id string, f *fields) (wire.Lease, error) {
	patch := f.patch(ns, id)
	if err := f.done(); err != nil {
		return wire.Lease{}, err
	}
	if err := s.authorizePatch(who, patch); err != nil {
		return wire.Lease{}, err
	}
	result, err := s.commit(ctx, patch)
	if err == nil {
		err = refused(&result, ns, id, patch.Epoch)
	}
	if patch.State != nil {
		s.auditLease(who, "drain", ns, id, patch.Epoch, err, "state", patch.State.String())
	}
	if err != nil {
		return wire.Lease{}, err
	}
	shown := showLease(result.Lease, result.RemainingMS, s.rtts.of(result.Lease.Epoch))
	s.node.View(func(replica *registry.Replica, mono time.Duration) {
		shown.Flapping = replica.Flapping(ns, id, replica.ClusterNow(mono))
	})
	return shown, nil
}

// leaveLease ends the lease with an epoch.
func (s *Server) leaveLease(ctx context.Context, who caller, ns, id string, epoch uint64) (*wire.Certificate, error) {
	ended, err := s.endLease(ctx, &registry.Leave{NS: ns, ID: id, Epoch: epoch}, ns, id, epoch)
	s.auditLease(who, "leave", ns, id, epoch, err)
	return ended, err
}

// evictLease ends a lease for an operator, whichever epoch lives.
func (s *Server) evictLease(ctx context.Context, who caller, ns, id string) (*wire.Certificate, error) {
	cmd := &registry.Evict{NS: ns, ID: id}
	if who.token != nil && s.followsTokenRules() { // older nodes could not decode the command
		cmd.By = who.token.ID
	}
	return s.endLease(ctx, cmd, ns, id, 0)
}

func (s *Server) endLease(ctx context.Context, cmd registry.Command, ns, id string, epoch uint64) (*wire.Certificate, error) {
	result, err := s.commit(ctx, cmd)
	if err != nil {
		return nil, err
	}
	if err := refused(&result, ns, id, epoch); err != nil {
		return nil, err
	}
	s.rtts.forget(result.Certificate.Epoch)
	return showCertificate(result.Certificate), nil
}

// grant takes the members of a wire.Registration.
func (f *fields) grant(limits Limits) *registry.Grant {
	cmd := &registry.Grant{TTL: milliseconds(limits.DefaultTTL)}
	cmd.Spec.Service, _ = f.text("service", isService)
	cmd.Spec.Address, _ = f.text("address", isAddress)
	cmd.Spec.Port, _ = f.port()
	cmd.Spec.Tags, _ = f.tags()
	cmd.Spec.Meta, _ = f.meta()
	valid := f.problem == nil
	if ttl, ok := f.integer("ttl_ms", uint64(milliseconds(limits.MinTTL)), uint64(milliseconds(limits.MaxTTL))); ok {
		cmd.TTL = uint32(ttl)
	} else if valid && f.problem != nil {
		f.problem.Detail += fmt.Sprintf(" (this node has --min-ttl %v and --max-ttl %v)", limits.MinTTL, limits.MaxTTL)
	}
	return cmd
}

// patch takes the members of a wire.Patch.
func (f *fields) patch(ns, id string) *registry.Patch {
	p := &registry.Patch{NS: ns, ID: id, Epoch: f.epoch()}
	p.State = optional(f.state())
	p.Address = optional(f.text("address", isAddress))
	p.Port = optional(f.port())
	p.Tags = optional(f.tags())
	p.Meta = optional(f.meta())
	return p
}

// epoch takes the epoch that a request must name.
func (f *fields) epoch() uint64 {
	epoch, ok := f.integer("epoch", 1, wire.Unknown)
	f.require("epoch", ok)
	return epoch
}

func optional[T any](v T, there bool) *T {
	if !there {
		return nil
	}
	return &v
}

func (f *fields) port() (uint16, bool) {
	n, ok := f.integer("port", 0, math.MaxUint16)
	return uint16(n), ok
}

// state takes the state that a holder may ask for.
func (f *fields) state() (registry.LeaseState, bool) {
	v, ok := f.takeKind("state", codec.Text)
	if !ok {
		return 0, false
	}
	state, known := registry.ParseLeaseState(v.Text)
	if !known || state != registry.Alive && state != registry.Draining {
		f.fail("state", "is %q: want draining or alive", v.Text)
		return 0, false
	}
	return state, true
}

// tags takes the tags in the order given, each once.
func (f *fields) tags() ([]string, bool) { return f.tagList("tags") }

func (f *fields) tagList(name string) ([]string, bool) {
	v, ok := f.takeKind(name, codec.List)
	if !ok {
		return nil, false
	}
	if len(v.List) > wire.MaxTags {
		f.fail(name, "%d tags: at most %d", len(v.List), wire.MaxTags)
		return nil, false
	}
	tags := make([]string, 0, len(v.List))
	for i, tag := range v.List {
		if tag.Kind != codec.Text {
			f.fail(name, "number %d is %s: want a string", i, tag.Kind)
			return nil, false
		}
		if complaint := isTag(tag.Text); complaint != "" {
			f.fail(name, "number %d: %s", i, complaint)
			return nil, false
		}
		if !slices.Contains(tags, tag.Text) {
			tags = append(tags, tag.Text)
		}
	}
	return tags, true
}

// meta takes the meta, sorted by key.
func (f *fields) meta() ([]registry.Pair, bool) {
	v, ok := f.takeKind("meta", codec.Object)
	if !ok {
		return nil, false
	}
	if len(v.Members) > wire.MaxMetaPairs {
		f.fail("meta", "%d pairs: at most %d", len(v.Members), wire.MaxMetaPairs)
		return nil, false
	}
	pairs := make([]registry.Pair, len(v.Members))
	for i, m := range v.Members {
		if complaint := metaComplaint(m); complaint != "" {
			f.fail("meta", "%q: %s", m.Name, complaint)
			return nil, false
		}
		pairs[i] = registry.Pair{Key: m.Name, Value: m.Value.Text}
	}
	slices.SortFunc(pairs, func(a, b registry.Pair) int { return strings.Compare(a.Key, b.Key) })
	return pairs, true
}

func metaComplaint(m codec.Member) string {
	if complaint := isMetaKey(m.Name); complaint != "" {
		return "the key: " + complaint
	}
	if m.Value.Kind != codec.Text {
		return "is " + m.Value.Kind.String() + ": want a string"
	}
	return isMetaValue(m.Value.Text)
}
