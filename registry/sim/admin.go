package sim

import (
	"maps"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

const (
	tokenIDs    = 6 // few enough that commands meet on the same token
	firstTokens = 2
	keyIDs      = policy.MaxActiveTicketKeys + 3
)

// admin is a client that creates and revokes tokens and ticket keys, changes the quotas, runs
// transactions and takes backups. It waits for no response: the oracle checks each result in the log.
type admin struct {
	actor
	backup disk // its records are nil until one is taken
}

// actor is a client that sends single commands to random nodes. It has its own random
// generator, so that seeds without it do not change.
type actor struct {
	w      *World
	random random
}

// submit sends a command. Sometimes a copy of it arrives much later.
func (a *actor) submit(c registry.Command) {
	r := &a.random
	req := request{client: -1, about: r.n(leases), node: r.n(replicas), command: c}
	a.w.post(r, req, 0)
	if r.p(a.w.p.duplicates) {
		a.w.post(r, req, r.between(0, 5*time.Second))
	}
}

// pickRunning returns a random node, or nil if it does not run. Its replica may be stale.
func (a *actor) pickRunning() *node {
	if n := a.w.nodes[a.random.n(replicas)]; n.up && !n.isPaused() {
		return n
	}
	return nil
}

func (a *admin) start(w *World) {
	*a = admin{actor: actor{w, random(w.seed*0x94d049bb133111eb + 3)}}
	if a.random.p(0.15) {
		w.queue.push(a.random.between(0, 3*time.Second), evAdmin, 0, 0)
	}
}

func (a *admin) handleTimer() {
	r := &a.random
	a.w.queue.push(a.w.now+r.between(0, 3*time.Second), evAdmin, 0, 0)
	n := a.pickRunning()
	if n == nil {
		return
	}
	a.w.oracle.policy.checkState(n.name, n.replica.State, n.replica.Index())
	switch r.n(15) {
	case 0, 1:
		a.createToken()
	case 2:
		a.submit(&registry.RevokeToken{ID: tokenID(r.n(tokenIDs))})
	case 3:
		a.submit(&registry.RevokeToken{FirstTokens: [][32]byte{firstToken(r.n(firstTokens))}})
	case 4, 5:
		a.setQuotas(n)
	case 6:
		if a.backup.records == nil || r.p(0.2) {
			a.backup = n.disk
			a.backup.records = maps.Clone(n.disk.records)
		}
	case 7, 8, 9:
		if id := keyID(r.n(keyIDs)); r.p(0.7) {
			a.submit(&registry.AddTicketKey{Key: policy.TicketKey{NS: ns, ID: id, Algorithm: "EdDSA", Public: id}})
		} else {
			a.submit(&registry.RevokeTicketKey{NS: ns, ID: id})
		}
	default:
		a.transact(n)
	}
}

func tokenID(i int) string { return "t" + strconv.Itoa(i) }

func keyID(i int) string { return "k" + strconv.Itoa(i) }

func firstToken(i int) [32]byte { return [32]byte{'f', byte(i)} }

// createToken creates a token, perhaps one that exists or was revoked, with the same key or
// another.
func (a *admin) createToken() {
	r := &a.random
	t := policy.Token{ID: tokenID(r.n(tokenIDs)), Role: "reader", Hash: [32]byte{byte(r.n(2))}}
	if r.p(0.4) {
		t.Role = policy.AdminRole
	}
	if r.p(0.3) {
		t.Namespaces = []string{ns}
	}
	if r.p(0.4) {
		t.ExpiresAt = a.w.wallClock() + int64(r.n(30_000))
	}
	a.submit(&registry.CreateToken{Token: t})
}

// setQuotas sets quotas that are close to what is in use, or lifts them.
func (a *admin) setQuotas(n *node) {
	r := &a.random
	var q policy.Quotas
	if r.p(0.6) {
		q.Leases = uint32(max(1, n.replica.Leases().Len()-2+r.n(6)))
	}
	if r.p(0.6) && !a.w.app.delivers {
		q.MailBytes = uint64(1 + r.n(8*messageOverhead))
	}
	a.submit(&registry.SetQuotas{Quotas: q})
}

// transact reads a few ids from a node, and changes them if none has changed since.
func (a *admin) transact(n *node) {
	r := &a.random
	txn := &registry.Txn{}
	first := leases - 2 + r.n(3) // mostly spare ids, and sometimes those of the last clients
	if r.p(0.2) {
		first = r.n(ids - 3)
	}
	for i := range 1 + r.n(4) {
		id := a.w.idOf(first + i)
		if a.w.clientIndex(id) != first+i {
			continue // a rival's id, which may be in the transaction already
		}
		l, alive := n.replica.Leases().Get(ns, id)
		txn.If = append(txn.If, registry.Condition{NS: ns, ID: id, Revision: l.Revision})
		switch {
		case !alive || r.p(0.2):
			grant := &registry.Grant{NS: ns, ID: id, TTL: uint32(drawTTL(r) / time.Millisecond), Draining: r.p(0.2)}
			txn.Then = append(txn.Then, grant)
		case r.p(0.5):
			tags := []string{strconv.FormatUint(r.next(), 36)}
			txn.Then = append(txn.Then, &registry.Patch{NS: ns, ID: id, Epoch: l.Epoch, Tags: &tags})
		default:
			txn.Then = append(txn.Then, &registry.Leave{NS: ns, ID: id, Epoch: l.Epoch})
		}
	}
	a.submit(txn)
}

// checkRestore restores the backup over the final state of a node, in a spare replica.
func (a *admin) checkRestore(n *node) {
	if a.backup.records == nil {
		return
	}
	r := registry.NewReplica("restored")
	if err := a.backup.load(r); err != nil {
		a.w.fail("backup: %v", err)
		return
	}
	index := n.replica.Index()
	if a.backup.index > index {
		return // the backup is of a node that is further
	}
	r.Restart(registry.Restoration{
		At: registry.Position{Index: index + 1, Term: n.term}, Revision: n.replica.Revision() + 1,
		ClusterID: n.replica.ClusterID(), Rules: n.replica.Rules(), Policy: n.replica.Policy().Snapshot(),
	})
	a.w.report.Restores++
	a.w.oracle.policy.checkState("the restored backup", r.State, index)
}
