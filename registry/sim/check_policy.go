package sim

import (
	"slices"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
)

// messageOverhead is what a message counts against the quota in addition to its body.
const messageOverhead = 128

// policyOracle knows the tokens, ticket keys and quotas after every entry. No run is long enough
// for the registry to forget a token or a key.
type policyOracle struct {
	w            *World
	tokens       []token
	firstRevoked [firstTokens]uint64 // index of the entry that revoked each first token, or 0
	keys         [keyIDs]lifespan
	quotas       policy.Quotas
	quotasSet    uint64 // index of the entry that set them
}

// lifespan has the indexes of the entries that created and revoked a token or key, or 0.
type lifespan struct{ created, revoked uint64 }

// matches reports whether a state is right about the token or key after an entry.
func (s lifespan) matches(index uint64, known bool, revokedAt int64) bool {
	return known == reached(s.created, index) && (revokedAt != 0) == reached(s.revoked, index)
}

func reached(entry, index uint64) bool { return entry != 0 && entry <= index }

type token struct {
	policy.Token
	lifespan
}

func (g *policyOracle) find(id string) *token {
	if i := slices.IndexFunc(g.tokens, func(t token) bool { return t.ID == id }); i >= 0 {
		return &g.tokens[i]
	}
	return nil
}

// followCommand checks the result of a command about tokens, ticket keys or quotas.
func (g *policyOracle) followCommand(e *entry, c registry.Command, res *registry.Result) {
	want, level := core.RulesTooOld, uint32(core.TokenRules)
	switch c.(type) {
	case *registry.AddTicketKey, *registry.RevokeTicketKey:
		level = core.TicketRules
	}
	if g.w.oracle.rules >= level {
		want = g.apply(e, c)
	}
	if res.Code != want {
		g.w.fail("policy: entry %d: %T%+v has code %d, want %d", e.index, c, c, res.Code, want)
	}
}

func (g *policyOracle) apply(e *entry, c registry.Command) core.Code {
	switch c := c.(type) {
	case *registry.CreateToken:
		return g.create(e, &c.Token)
	case *registry.RevokeToken:
		if len(c.FirstTokens) > 0 {
			return g.revokeFirst(e, &g.firstRevoked[c.FirstTokens[0][1]])
		}
		if t := g.find(c.ID); t != nil {
			return g.revoke(e, &t.lifespan)
		}
		return core.NotFound
	case *registry.AddTicketKey:
		return g.addKey(e, g.key(c.Key.ID))
	case *registry.RevokeTicketKey:
		return g.revoke(e, g.key(c.ID))
	case *registry.SetQuotas:
		g.quotas, g.quotasSet = c.Quotas, e.index
	}
	return core.OK
}

func (g *policyOracle) create(e *entry, t *policy.Token) core.Code {
	switch old := g.find(t.ID); {
	case old == nil:
		g.tokens = append(g.tokens, token{*t, lifespan{created: e.index}})
		return core.OK
	case old.Hash == t.Hash:
		return core.Duplicate
	}
	return core.Taken
}

func (g *policyOracle) key(id string) *lifespan { return &g.keys[id[1]-'0'] }

func (g *policyOracle) addKey(e *entry, k *lifespan) core.Code {
	active := 0
	for _, other := range g.keys {
		if other.created != 0 && other.revoked == 0 {
			active++
		}
	}
	switch {
	case k.revoked != 0:
		return core.Ended
	case k.created != 0:
		return core.Duplicate
	case active >= policy.MaxActiveTicketKeys:
		return core.TooManyTokens
	}
	k.created = e.index
	return core.OK
}

func (g *policyOracle) revoke(e *entry, t *lifespan) core.Code {
	switch {
	case t.created == 0:
		return core.NotFound
	case t.revoked != 0:
		return core.Duplicate
	}
	g.w.report.Revoked++
	t.revoked = e.index
	return core.OK
}

// revokeFirst revokes a first token, unless that would lock all admins out.
func (g *policyOracle) revokeFirst(e *entry, revoked *uint64) core.Code {
	isAdmin := func(t token) bool {
		return t.Role == policy.AdminRole && t.Namespaces == nil && t.revoked == 0 && (t.ExpiresAt == 0 || t.ExpiresAt > g.w.oracle.wall)
	}
	switch {
	case *revoked != 0:
		return core.Duplicate
	case !slices.ContainsFunc(g.tokens, isAdmin):
		return core.NoOtherAdmin
	}
	*revoked = e.index
	return core.OK
}

// checkState checks that a state has the tokens, keys and quotas of an index. So nothing that was
// revoked ever comes back, neither with a restart nor with a restore.
func (g *policyOracle) checkState(name string, s *registry.State, index uint64) {
	for i, want := range g.keys {
		if got, known := s.Policy().TicketKey(ns, keyID(i)); !want.matches(index, known, got.RevokedAt) {
			g.w.fail("policy: key %d has the entries %+v, but %s has %+v after entry %d", i, want, name, got, index)
		}
	}
	for _, want := range g.tokens {
		got, known := s.Policy().Token(want.ID)
		if !want.matches(index, known, got.RevokedAt) || known && got.Hash != want.Hash {
			g.w.fail("policy: token %s was created by entry %d and revoked by entry %d, but %s has %+v after entry %d",
				want.ID, want.created, want.revoked, name, got, index)
		}
	}
	for i, revoked := range g.firstRevoked {
		if s.Policy().FirstTokenRevoked(firstToken(i)) != reached(revoked, index) {
			g.w.fail("policy: first token %d was revoked by entry %d, but %s disagrees after entry %d", i, revoked, name, index)
		}
	}
	if g.quotasSet <= index && s.Policy().Quotas() != g.quotas {
		g.w.fail("policy: %s has the quotas %+v, want %+v", name, s.Policy().Quotas(), g.quotas)
	}
}

// overMailQuota reports whether a message with a body of that size exceeds the quota.
func (g *mailOracle) overMailQuota(size int) bool {
	quota, used := g.w.oracle.policy.quotas.MailBytes, size+messageOverhead
	if quota == 0 {
		return false
	}
	for i := range g.mailboxes {
		for _, l := range slices.Concat(g.mailboxes[i].inState(mail.MessagePending), g.mailboxes[i].inState(mail.MessageDead)) {
			used += len(l.text) + messageOverhead
		}
	}
	return uint64(used) > quota
}

// checkLeaseQuota checks that a command that would add leases was refused exactly if they do not
// fit. Blocked slots of locks count, too. The oracle learns of new ones only after the entry.
func (g *oracle) checkLeaseQuota(added int, code core.Code) {
	quota, refused := int(g.policy.quotas.Leases), code == core.OverQuota
	if code != core.OK && !refused {
		return
	}
	used := g.live + len(g.blocked)
	limited := quota > 0 && added > 0
	switch {
	case refused && (!limited || used+g.maybeBlocked+added <= quota):
		g.w.fail("quota: %d more leases were refused, with %d of %d in use", added, used, quota)
	case !refused && limited && used+added > quota:
		g.w.fail("quota: %d more leases were granted, with %d of %d in use", added, used, quota)
	case refused:
		g.w.report.OverQuota++
	}
}

// checkTxn checks that a transaction took effect as a whole if its conditions were true, and
// otherwise not at all.
func (g *oracle) checkTxn(e *entry, c *registry.Txn, res *registry.Result, events []history.Event) {
	want := core.OK
	switch {
	case g.rules < core.TxnRules:
		want = core.RulesTooOld
	case slices.ContainsFunc(c.If, g.isFalse):
		want = core.Superseded
	case slices.ContainsFunc(c.Then, g.addsLease):
		if g.checkLeaseQuota(1, res.Code); res.Code == core.OverQuota { // capacity for one lease admits all
			want = res.Code
		}
	}
	steps := c.Then
	if want != core.OK {
		steps = nil
	}
	if res.Code != want || len(events) != len(steps) {
		g.w.fail("txn: entry %d: code %d and %d events, want %d and %d", e.index, res.Code, len(events), want, len(steps))
		return
	}
	g.w.report.Txns += min(1, len(steps))
	for i, step := range steps {
		g.followStep(e, step, &events[i])
	}
}

func (g *oracle) isFalse(c registry.Condition) bool {
	if l := g.holderOf(c.ID); l != nil {
		return l.revision != c.Revision
	}
	return c.Revision != 0
}

func (g *oracle) addsLease(c registry.Command) bool {
	grant, ok := c.(*registry.Grant)
	return ok && g.holderOf(grant.ID) == nil
}

// followStep checks the event of one step of a transaction.
func (g *oracle) followStep(e *entry, step registry.Command, ev *history.Event) {
	ok := false
	switch c := step.(type) {
	case *registry.Grant:
		if ok = ev.ID == c.ID && ev.Lease != nil && (ev.Lease.State == lease.Draining) == c.Draining; ok {
			g.followGrant(e, c, ev)
		}
	case *registry.Patch:
		ok = ev.Epoch == c.Epoch && ev.Lease != nil && slices.Equal(ev.Lease.Spec.Tags, *c.Tags)
	case *registry.Leave:
		if ok = ev.Epoch == c.Epoch; ok {
			g.endLease(ev, g.leaseOf(c.Epoch), lease.CauseLeft)
		}
	}
	if !ok {
		g.w.fail("txn: the step %T%+v made the event %+v", step, step, *ev)
	}
}
