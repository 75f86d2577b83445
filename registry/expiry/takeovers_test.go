package expiry_test

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/replicatest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// renewedLease returns a follower's replica with the lease of web-1, which has sent a heartbeat.
func renewedLease() (s *replicatest.Store, epoch uint64) {
	s = replicatest.New()
	epoch = s.Apply(grantWeb1()).Results[0].Lease.Epoch
	s.Apply(&registry.Renew{Beats: registry.Beats(nil).Append(epoch, 1)})
	return s, epoch
}

func grantWeb1() *registry.Grant { return &registry.Grant{NS: "a", ID: "web-1", TTL: 10_000} }

func TestWhichRefusalsShowThatAHolderIsAlive(t *testing.T) {
	_, epoch := renewedLease()
	beats := registry.Beats(nil).Append(epoch, 2)

	for name, c := range map[string]struct {
		command registry.Command
		want    expiry.Fate
	}{
		"a batch":           {&registry.Renew{NS: "a", Beats: beats}, expiry.FateAlive},
		"a named heartbeat": {&registry.RenewNamed{NS: "a", ID: "web-1", Epoch: epoch, Seq: 2}, expiry.FateAlive},
		"a leave":           {&registry.Leave{NS: "a", ID: "web-1", Epoch: epoch}, expiry.FateAlive},
		"a patch":           {&registry.Patch{NS: "a", ID: "web-1", Epoch: epoch}, expiry.FateAlive},
		"an ack":            {&registry.Ack{NS: "a", ID: "web-1", Epoch: epoch}, expiry.FateAlive},

		"a batch of another namespace": {&registry.Renew{NS: "b", Beats: beats}, expiry.FateUnknown},
		"a leave of another id":        {&registry.Leave{NS: "a", ID: "web-2", Epoch: epoch}, expiry.FateUnknown},
		"the leave of a closed session": {
			&registry.LeaveIdle{Leave: registry.Leave{NS: "a", ID: "web-1", Epoch: epoch}, Seq: 1}, expiry.FateUnknown,
		},
	} {
		s, _ := renewedLease()
		s.Apply(grantWeb1())
		s.Apply(c.command)
		if got := s.Replica.Expiry().FateOf(epoch, time.Hour); got != c.want {
			t.Errorf("%s: got the fate %d, want %d", name, got, c.want)
		}
	}
}

// The Consul API and the agent change the service or the TTL of a registration in this way.
func TestTheGrantOfATransactionHasNoNewHolder(t *testing.T) {
	s, epoch := renewedLease()
	s.Apply(&registry.Txn{Then: []registry.Command{grantWeb1()}})

	if got := s.Replica.Expiry().FateOf(epoch, 0); got != expiry.FateAlive {
		t.Errorf("got the fate %d, want FateAlive", got)
	}
}

func TestAReplicaForgetsItsOldestTakeovers(t *testing.T) {
	const limit = 100_000
	s, first := renewedLease()
	epoch := first
	takeOver := func() {
		g := grantWeb1()
		g.Continues = epoch
		epoch = s.Apply(g).Results[0].Lease.Epoch
	}

	for range limit {
		takeOver()
	}
	if got := s.Replica.Expiry().FateOf(first, 0); got != expiry.FateAlive {
		t.Fatalf("at the limit: got the fate %d, want FateAlive", got)
	}

	takeOver()
	if got := s.Replica.Expiry().FateOf(first, 0); got != expiry.FateUnknown {
		t.Errorf("beyond the limit: got the fate %d, want FateUnknown", got)
	}
}
