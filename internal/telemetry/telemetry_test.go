package telemetry

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/internal/tools/replicatest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
)

// testNode applies entries to a replica and reports them, as a node does.
type testNode struct {
	*replicatest.Store // its Mu also guards records
	services           *Services
	locks              *Locks
	records            []*incident.Incident
}

func newTestNode(limit int) *testNode {
	n := &testNode{Store: replicatest.New()}
	n.Clock, n.Applied = time.Now, func(out *registry.Outcome) {
		n.locks.Observe(out.Acquired, true)
	}
	n.locks = NewLocks(n.View, limit)
	n.Apply(&registry.SetRules{Level: core.LatestRules, FirstRevision: 1}, &registry.Serve{Term: 1, ClusterID: "c"})
	n.startServices(limit)
	n.locks.refresh()
	return n
}

// startServices replaces the collector of services, as a restart does.
func (n *testNode) startServices(limit int) {
	follower := status.NewFollower(n.View, n.incidents)
	follower.StartCounting()
	n.services = NewServices(follower.Snapshot, limit)
}

func (n *testNode) incidents() *ledger.Snapshot {
	n.Mu.RLock()
	defer n.Mu.RUnlock()
	return ledger.NewSnapshot(n.records, ledger.DefaultRetention, 0)
}

func (n *testNode) grant(id, service string) (epoch uint64) {
	return n.Apply(&registry.Grant{NS: "ns", ID: id, TTL: 10_000, Spec: lease.Spec{Service: service}}).Results[0].Lease.Epoch
}

func (n *testNode) expire(epoch uint64) {
	n.Apply(&registry.Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: epoch}}})
}

// idle lets time pass, commits an entry, and waits for the next refresh.
func (n *testNode) idle(d time.Duration) {
	<-time.After(d)
	n.Apply(&registry.Check{})
	<-time.After(refreshEvery)
	synctest.Wait()
}

// gather returns the samples of a collector, such as "service_alive ns web 1".
func gather(t testing.TB, c prometheus.Collector) (lines []string) {
	t.Helper()
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(c)
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			line := strings.TrimPrefix(f.GetName(), "rollcall_")
			for _, l := range m.GetLabel() {
				line += " " + l.GetValue()
			}
			lines = append(lines, fmt.Sprintf("%s %.0f", line, m.GetGauge().GetValue()+m.GetCounter().GetValue()))
		}
	}
	return lines
}

// want compares the samples whose names begin with a prefix.
func want(t *testing.T, c prometheus.Collector, prefix string, lines ...string) {
	t.Helper()
	var got []string
	for _, line := range gather(t, c) {
		if rest, ok := strings.CutPrefix(line, prefix+" "); ok {
			got = append(got, rest)
		}
	}
	if !slices.Equal(got, lines) {
		t.Errorf("%s: got %q, want %q", prefix, got, lines)
	}
}

func TestDeadServicesRetireAndTheOldestWaitingOneMovesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(2)
		n.grant("1", "quiet")
		dies := n.grant("2", "dead")
		n.expire(n.grant("3", "gone"))
		waits := n.grant("4", "z-older")
		n.grant("5", "a-newer")
		n.idle(30 * time.Hour)
		n.expire(dies)
		n.idle(23 * time.Hour)
		want(t, n.services, "service_alive ns", "dead 0", "quiet 1")
		want(t, n.services, "services_unlisted", "2")

		n.idle(time.Hour + time.Minute)
		n.expire(waits)
		want(t, n.services, "service_expired_total ns", "quiet 0", "z-older 1")
		want(t, n.services, "services_unlisted", "1")

		n.idle(25 * time.Hour)
		want(t, n.services, "service_alive ns", "a-newer 1", "quiet 1")
		want(t, n.services, "services_unlisted", "0")
	})
}

func TestLiveServiceTakesThePlaceOfOneThatLeft(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := newTestNode(3)
			n.expire(n.grant("1", "crashed"))
			for _, job := range []string{"job-1", "job-2"} {
				<-time.After(time.Second)
				n.Apply(&registry.Leave{NS: "ns", ID: job, Epoch: n.grant(job, job)})
			}
			if restart {
				n.startServices(3)
			}
			n.grant("2", "web")
			n.idle(keepLeftService / 2)
			want(t, n.services, "service_alive ns", "crashed 0", "job-1 0", "job-2 0")
			n.idle(keepLeftService)
			want(t, n.services, "service_alive ns", "crashed 0", "job-2 0", "web 1")

			n.grant("3", "z-older")
			n.grant("4", "a-newer")
			n.idle(time.Hour)
			want(t, n.services, "service_alive ns", "crashed 0", "web 1", "z-older 1")
			want(t, n.services, "services_unlisted", "1")
		})
	}
}

func TestALeaseThatChangesItsServiceOrDrainsIsNotAlive(t *testing.T) {
	n := newTestNode(10)
	n.grant("1", "old")
	epoch := n.grant("1", "new")
	n.grant("2", "new")
	n.Apply(&registry.Patch{NS: "ns", ID: "1", Epoch: epoch, State: new(lease.Draining)})
	want(t, n.services, "service_alive ns", "new 1", "old 0")
	want(t, n.services, "service_expired_total ns", "new 0", "old 0")
}

func TestOddNamesStayDistinct(t *testing.T) {
	n := newTestNode(10)
	for i, name := range []string{"\xff", "\xfe", `"\xff"`, "größe", "a\"b\n"} {
		n.grant(fmt.Sprint(i), name)
	}
	want(t, n.services, "service_alive ns", `"\"\\xff\"" 1`, `"\xfe" 1`, `"\xff" 1`, "a\"b\n 1", "größe 1")
}

func TestExpiredTokensCrowdOutNoValidOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, start := newTestNode(0), time.Now()
		for i := 1; i <= 300; i++ {
			n.Apply(&registry.CreateToken{Token: policy.Token{ID: fmt.Sprintf("%03d", i), ExpiresAt: start.Add(time.Duration(i) * time.Second).UnixMilli()}})
		}
		wantIDs := func(first, last int64) {
			t.Helper()
			var lines []string
			for i := first; i <= last; i++ {
				lines = append(lines, fmt.Sprintf("%03d %d", i, start.Unix()+i))
			}
			want(t, Expiry{View: n.View}, "token_expiry_timestamp_seconds", lines...)
		}
		wantIDs(1, 100)
		<-time.After(150 * time.Second)
		wantIDs(131, 250)
		<-time.After(keepExpiredToken + 145*time.Second)
		wantIDs(296, 300)
		<-time.After(time.Minute)
		wantIDs(1, 0)
	})
}

func TestToleranceIsNeverNegative(t *testing.T) {
	for _, tt := range []struct{ voters, healthy, want int }{{1, 1, 0}, {2, 2, 0}, {3, 3, 1}, {3, 1, 0}, {4, 4, 1}, {5, 5, 2}} {
		state := ClusterState{ClusterID: "c", HasLeader: true, KnowsHealth: true, Voters: tt.voters, HealthyVoters: tt.healthy}
		want(t, Cluster(func() ClusterState { return state }), "failure_tolerance", fmt.Sprint(tt.want))
	}
}

func TestMailReportsTheLimitInForce(t *testing.T) {
	n := newTestNode(0)
	n.Apply(&registry.Serve{Term: 1, ClusterID: "c", Retention: registry.Retention{Mail: mail.Limits{TotalBytes: 1000}}})
	want(t, Mail(n.View), "mail_limit_bytes", "1000")
}

func TestCommitAgeIgnoresTheLeadersClockOnceCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newTestNode(0)
		<-time.After(time.Hour)
		p := NewProgress()
		p.NoteApplied()
		<-time.After(time.Second)
		before := p.CommitAge(n.View)
		p.NoteCaughtUp()
		if after := p.CommitAge(n.View); before != time.Hour+time.Second || after != time.Second {
			t.Errorf("ages %v and %v, want 1h0m1s and 1s", before, after)
		}
	})
}

// BenchmarkServices has 100,000 services with one instance and one end record each.
func BenchmarkServices(b *testing.B) {
	const count = 100_000
	n, names := newTestNode(500), make([]string, count)
	for i := range names {
		names[i] = fmt.Sprint("service-", i)
		n.expire(n.grant(names[i], names[i]))
		n.grant(names[i], names[i])
	}

	for i := 0; b.Loop(); i++ {
		n.expire(n.grant("x", names[i%count]))
		n.services.place()
	}
}

func TestFailuresAreCountedApartFromExpiries(t *testing.T) {
	n := newTestNode(3)
	n.Apply(&registry.Leave{NS: "ns", ID: "1", Epoch: n.grant("1", "crashes"), Failed: true})
	n.Apply(&registry.Leave{NS: "ns", ID: "2", Epoch: n.grant("2", "stops")})
	n.Apply(&registry.Ping{NS: "ns", ID: "3", TTL: 1000, Service: new("pinged"), Port: new(uint16(80)), Failed: true}) // its first ping
	want(t, n.services, "service_failed_total ns", "crashes 1", "pinged 1", "stops 0")
	want(t, n.services, "service_expired_total ns", "crashes 0", "pinged 0", "stops 0")
}
