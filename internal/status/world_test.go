package status

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident/evaluator"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/tools/replicatest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/lease"
)

const (
	dawn = 1_795_000_000_000
	ttl  = 10_000
)

// world is a replica whose leader evaluates the incidents after every step of a script.
type world struct {
	testing.TB
	*replicatest.Store
	ns        string
	incidents *evaluator.Source
	leader    *evaluator.Leader
	follower  *Follower
}

// anybody may see everything.
type anybody struct{}

func (anybody) CoversNamespace(string) bool   { return true }
func (anybody) OwnsCluster() bool             { return true }
func (anybody) CountsAllMail() bool           { return true }
func (anybody) MayCountMail(_, _ string) bool { return true }

func newWorld(t testing.TB) *world {
	w := &world{TB: t, Store: replicatest.New(), ns: "default"}
	w.Wall = dawn
	w.apply(&registry.Serve{Term: 1, ClusterID: "c"}, &registry.SetRules{Level: core.LatestRules, FirstRevision: registry.FirstRevision(dawn)})

	w.incidents = evaluator.NewSource(w.View, 0)
	w.follower = NewFollower(w.View, w.incidents.Snapshot)
	w.follower.StartCounting()
	w.leader = evaluator.NewLeader(evaluator.Config{
		Source: w.incidents, Term: func() uint64 { return 1 }, Failing: new(failing.Tasks),
		Commit: func(_ context.Context, c registry.Command) (registry.Result, error) {
			return w.Apply(c).Results[0], nil
		},
	})
	w.leader.Tick(t.Context())
	return w
}

func (w *world) apply(commands ...registry.Command) {
	w.Helper()
	for i, r := range w.Apply(commands...).Results {
		if r.Code != core.OK {
			w.Fatalf("%+v: %v", commands[i], r.Code)
		}
	}
}

// play runs steps that semicolons separate. A step is a duration to wait, or a verb, an id, and up to two more names.
func (w *world) play(script string) {
	w.Helper()
	for step := range strings.SplitSeq(script, ";") {
		words := append(strings.Fields(step), "", "", "")
		if d, err := time.ParseDuration(words[0]); err == nil {
			for left := d.Milliseconds(); left > 0; left -= 300_000 {
				w.Advance(min(left, 300_000))
			}
		} else {
			w.apply(w.command(words[0], words[1], words[2], words[3]))
		}
		w.leader.Tick(w.Context())
	}
}

// contenderID returns the id with which a host contends for a lock.
func contenderID(lock, host string) string { return lockname.Key(lock) + ":" + host + "-abcdefghij" }

func (w *world) command(verb, id, service, other string) registry.Command {
	if verb == "kill" || verb == "unlock" {
		id = contenderID(id, service)
	}
	l, _ := w.Replica.Leases().Get(w.ns, id)
	grant := &registry.Grant{NS: w.ns, ID: id, TTL: ttl, Spec: lease.Spec{Service: service}}
	burials := []expiry.Expiration{{Epoch: l.Epoch, Seq: l.Seq, AgeMS: uint32(min(ttl, w.Wall-l.RenewedAt))}}
	parent := func(id string) lease.Parent { return lease.Parent{ID: id, Epoch: w.Replica.Leases().EpochOf(w.ns, id)} }

	switch verb {
	case "serve": // ID SERVICE [MACHINE]
		if grant.Spec.Port = 80; other != "" {
			grant.Spec.Parent = parent(catalog.MachineID(other))
		}
	case "watch", "doubt", "run": // SERVICE MACHINE, as its agent's file has it; doubt is a watcher that is critical
		grant.ID = id + "@" + service
		grant.Spec = (&catalog.Service{Service: id, Watched: verb != "run"}).LeaseSpec("10.0.0.5")
		grant.Draining = verb == "doubt"
		grant.Spec.Check.Critical = grant.Draining
		grant.Spec.Parent = parent(catalog.MachineID(service))
	case "work": // ID [SERVICE [HOST]]
		if other != "" {
			grant.Spec.Meta = []lease.Pair{{Key: hostname.MetaKey, Value: other}}
		}
	case "batch": // ID SERVICE
		grant.Spec.Meta = []lease.Pair{{Key: catalog.MetaExit, Value: string(catalog.ExitFinished)}}
	case "start":
		grant.Draining, grant.Spec.Check = true, lease.CheckResult{Critical: true}
	case "boot": // MACHINE [HOST]
		grant.ID, grant.Spec = catalog.MachineID(id), lease.Spec{Service: catalog.AgentService, Meta: []lease.Pair{{Key: hostname.MetaKey, Value: service}}}
	case "ping":
		return &registry.Ping{NS: w.ns, ID: id, TTL: ttl, DefaultTTL: ttl, Service: &service}
	case "beat": // a ping of an instance with a port
		return &registry.Ping{NS: w.ns, ID: id, TTL: ttl, DefaultTTL: ttl, Service: &service, Port: new(uint16(80))}
	case "pause", "resume", "retire":
		j := job.Load(w.View, w.ns, id)
		map[string]func(){"pause": j.Pause, "resume": j.Resume, "retire": j.Retire}[verb]()
		return j.Command(time.Hour)
	case "device":
		grant.Spec.Owner = id
	case "tab": // ID OWNER
		grant.Spec = lease.Spec{Owner: service}
	case "join": // ID ROOM TAB
		tab, _ := w.Replica.Leases().Get(w.ns, other)
		grant.Spec.Owner, grant.Spec.Parent = tab.Spec.Owner, parent(other)
	case "lock": // NAME HOST
		grant.ID, grant.Spec = contenderID(id, service), lease.Spec{Meta: []lease.Pair{{Key: lockname.MetaKey, Value: id}}}
		return &registry.Contend{Grant: *grant, Limit: 1}
	case "expect": // KIND NAME
		x := wire.Expectation{Subject: wire.Subject{Kind: id, Name: service}, CreatedAt: wire.Time(w.Wall)}
		if id == wire.SubjectService {
			x.Min = 2
		}
		return ledger.Declare(w.ns, []wire.Expectation{x}, nil)
	case "rest": // SERVICE needs no instance
		return ledger.Declare(w.ns, []wire.Expectation{{Subject: wire.Subject{Kind: wire.SubjectService, Name: id}, CreatedAt: wire.Time(w.Wall)}}, nil)
	case "tolerate": // JOB
		return ledger.Declare(w.ns, []wire.Expectation{{Subject: wire.Subject{Kind: wire.SubjectJob, Name: id}, Tolerate: 1, CreatedAt: wire.Time(w.Wall)}}, nil)
	case "silence":
		return ledger.Silence(wire.Silence{NS: w.ns, Match: wire.MatchAny, Name: id, Until: wire.Time(w.Wall + 3_600_000)})
	case "dismiss":
		return ledger.Dismiss(wire.Dismissal{At: wire.Time(w.Wall)}, w.incidents.Snapshot().Open...)
	case "leave", "fail", "unlock":
		return &registry.Leave{NS: w.ns, ID: id, Epoch: l.Epoch, Failed: verb == "fail"}
	case "expire", "kill":
		return &registry.Expire{Term: 1, Expirations: burials}
	case "evict": // LOCK HOST
		return &registry.Evict{NS: w.ns, ID: contenderID(id, service)}
	case "hold":
		return &registry.Hold{Term: 1, NS: w.ns, Reason: "many", MaxMS: 1 << 40, Expirations: burials}
	case "drain":
		return &registry.Patch{NS: w.ns, ID: id, Epoch: l.Epoch, State: new(lease.Draining)}
	case "critical":
		return &registry.Patch{NS: w.ns, ID: id, Epoch: l.Epoch, State: new(lease.Draining), Check: &lease.CheckResult{Critical: true}}
	default:
		w.Fatalf("unknown verb %q", verb)
	}
	return grant
}

func (w *world) snapshot() *Snapshot { return w.follower.Snapshot() }

// list returns all pages of a query.
func (w *world) list(q Query) (all []wire.Thing) {
	s := w.snapshot()
	if q.Caller = (anybody{}); q.Namespaces == nil {
		q.Namespaces = []string{w.ns}
	}

	for {
		things, next := s.List(&q)
		if len(things) > q.Limit {
			w.Fatalf("a page has %d things", len(things))
		}
		if all, q.After = append(all, things...), next; next == "" {
			return all
		}
	}
}

// brief returns things as "service web degraded!", where "!" marks trouble and "~" a silence.
func brief(things []wire.Thing) string {
	var lines []string
	for _, t := range things {
		line := fmt.Sprintf("%s %s %s", t.Kind, t.Name, t.State)
		switch {
		case t.Silenced:
			line += "~"
		case t.Severity != "":
			line += "!"
		}
		if t.Cause != nil {
			line += " by " + t.Cause.Name
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, ", ")
}
