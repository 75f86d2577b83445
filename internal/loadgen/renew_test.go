package loadgen

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"net/http"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/rollcall/rollcall/api/wire"
)

// Epochs and seqs just below and above each limit between two lengths of a CBOR
// argument.
var someLeases = []lease{
	{epoch: 1, seq: 0},
	{epoch: 23, seq: 22},
	{epoch: 255, seq: 255},
	{epoch: 65_535, seq: 65_535},
	{epoch: 4_294_967_295, seq: 4_294_967_295},
	{epoch: wire.Unknown, seq: 1<<53 - 2},
}

func wantBeats() (beats [][2]uint64) {
	for _, l := range someLeases {
		beats = append(beats, [2]uint64{l.epoch, l.seq + 1})
	}
	return beats
}

func TestEncodedBatchesDecode(t *testing.T) {
	decoders := map[string]func([]byte) ([][2]uint64, error){
		CodecJSON: func(b []byte) ([][2]uint64, error) {
			var h wire.Heartbeats
			return h.Beats, json.Unmarshal(b, &h)
		},
		CodecCBOR: func(b []byte) ([][2]uint64, error) {
			var h wire.Heartbeats
			return h.Beats, cbor.Unmarshal(b, &h)
		},
		CodecBinary: func(b []byte) (beats [][2]uint64, _ error) {
			for ; len(b) > 0; b = b[16:] {
				beats = append(beats, [2]uint64{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])})
			}
			return beats, nil
		},
	}
	for name, decode := range decoders {
		got, err := decode(codecs[name].appendBatch(nil, someLeases))
		if err != nil || !reflect.DeepEqual(got, wantBeats()) {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
}

func TestEncodedHeartbeatDecodes(t *testing.T) {
	if got, want := string(appendBeatMembers(nil, &lease{epoch: 4711, seq: 16})), `"epoch":4711,"seq":17`; got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
}

func TestCBORLengthOfALongArray(t *testing.T) {
	leases := make([]lease, 300)
	for i := range leases {
		leases[i].epoch = uint64(i + 1)
	}
	var h wire.Heartbeats
	if err := cbor.Unmarshal(appendBatchCBOR(nil, leases), &h); err != nil || len(h.Beats) != 300 {
		t.Fatalf("got %d beats, %v", len(h.Beats), err)
	}
}

func TestLeaseMayHaveEndedAfterItsTTL(t *testing.T) {
	now := time.UnixMilli(100_000)
	for _, test := range []struct {
		renewed int64
		want    bool
	}{{0, false}, {99_000, false}, {98_999, true}, {100_500, false}} {
		if l := (lease{renewed: test.renewed}); l.mayHaveEnded(time.Second, now) != test.want {
			t.Errorf("renewed at %d: %v", test.renewed, !test.want)
		}
	}
}

// newGrantedCohort returns a cohort of n leases that a registry has granted.
func newGrantedCohort(t *testing.T, registry http.Handler, n int) *cohort {
	t.Helper()
	cohort := newFullCohort(newTarget(serve(t, registry)), n, time.Minute)
	cohort.batch = 4
	if grants, err := cohort.grantWhileRenewing(t.Context()); err != nil || grants.Done.Load() != int64(n) {
		t.Fatal(err, grants.Done.Load())
	}
	return cohort
}

func TestKeepersRenewAllInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newFakeRegistry()
		cohort := newGrantedCohort(t, registry, 10)
		keepers := cohort.newPool(t.Context(), cohort.leases, 2).workers
		if len(keepers) != 2 || len(cohort.newKeepers(t.Context(), cohort.leases).workers) != 3 || len(cohort.newKeepers(t.Context(), nil).workers) != 0 {
			t.Fatalf("%d keepers", len(keepers))
		}
		batches, beats := 0, 0
		for _, k := range keepers {
			k.renewInBatches(k.leases, func(batch []lease, _ map[uint64]wire.Code, sent, responded time.Time) {
				batches++
				beats += len(batch)
				if responded.Before(sent) {
					t.Error("the response came before the request")
				}
			})
			k.conn.close()
		}
		if batches != 4 || beats != 10 {
			t.Errorf("%d batches of %d beats", batches, beats)
		}
		for _, l := range cohort.leases {
			if l.seq != 1 || registry.byID[l.id].Seq != 1 || registry.byID[l.id].Address == "" || len(l.id) != fullID {
				t.Errorf("lease %+v", l)
			}
		}
	})
}

func TestKeepersRetryABatchUntilItGetsAResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newFakeRegistry()
		cohort := newGrantedCohort(t, registry, 4)
		tries := 0
		registry.refuse = func(*http.Request) *wire.Problem {
			switch tries++; tries {
			case 1:
				return wire.NewProblem(wire.CodeNoLeader, "")
			case 2:
				panic(http.ErrAbortHandler)
			}
			return nil
		}
		k := cohort.newKeepers(t.Context(), cohort.leases).workers[0]
		defer k.conn.close()
		told := 0
		k.renewInBatches(k.leases, func([]lease, map[uint64]wire.Code, time.Time, time.Time) { told++ })
		if tries != 3 || told != 1 || cohort.leases[3].seq != 1 || k.tally.Failed.Load() != 8 || k.tally.FailedRequests != 2 || k.tally.Done.Load() != 4 {
			t.Errorf("%d tries, told of %d, lease %+v, errors %v", tries, told, cohort.leases[3], k.tally.Errors)
		}
	})
}

func TestKeepersCountEndedLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newFakeRegistry()
		cohort := newGrantedCohort(t, registry, 4)
		registry.endLease(registry.byID[cohort.leases[2].id], "evicted")
		k := cohort.newKeepers(t.Context(), cohort.leases).workers[0]
		defer k.conn.close()
		refused := map[uint64]wire.Code{}
		k.renewInBatches(k.leases, func(_ []lease, epochs map[uint64]wire.Code, _, _ time.Time) { refused = epochs })
		if len(refused) != 1 || refused[cohort.leases[2].epoch] != wire.CodeLeaseEnded {
			t.Errorf("refused %v", refused)
		}
		if k.tally.lost != 1 || k.tally.Done.Load() != 3 || cohort.leases[2].seq != 0 || cohort.leases[3].seq != 1 {
			t.Errorf("lost %d, leases %+v", k.tally.lost, cohort.leases)
		}
	})
}

// The verdict depends on when a keeper first found the lease ended, not on later rounds.
func TestKeepersTellLateLeasesFromLostOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newFakeRegistry()
		cohort := newGrantedCohort(t, registry, 4)
		for _, l := range cohort.leases[:3] {
			registry.endLease(registry.byID[l.id], "expired")
		}
		cohort.leases[1].renewed -= 2 * cohort.ttl.Milliseconds()

		k := cohort.newKeepers(t.Context(), cohort.leases).workers[0]
		defer k.conn.close()
		for range 4 {
			k.renewInBatches(k.leases, nil)
			time.Sleep(cohort.ttl / 2)
		}
		if k.tally.FailedRequests != 0 || k.tally.Failed.Load() != 12 {
			t.Errorf("missed %d, errors %v", k.tally.FailedRequests, k.tally.Errors)
		}

		if got, err := cohort.verify(t.Context()); err != nil || got != (losses{ended: 2, unverified: 1}) {
			t.Errorf("got %+v, %v", got, err)
		}
	})
}

func TestFinalRefusalEndsABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newFakeRegistry()
		cohort := newGrantedCohort(t, registry, 4)
		registry.refuse = func(*http.Request) *wire.Problem { return wire.NewProblem(wire.CodeInvalidRequest, "") }
		k := cohort.newKeepers(t.Context(), cohort.leases).workers[0]
		defer k.conn.close()
		k.renewInBatches(k.leases, func([]lease, map[uint64]wire.Code, time.Time, time.Time) { t.Error("told of a refusal") })
		if cohort.leases[0].seq != 0 || k.tally.Errors["invalid_request"] != 4 {
			t.Errorf("lease %+v, errors %v", cohort.leases[0], k.tally.Errors)
		}
	})
}

func TestHeartbeatersAreFewAtALowRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := newFakeRegistry()
		cohort := newGrantedCohort(t, registry, 8)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for rate, want := range map[float64]int{5: 1, 40: 5, 8_000: 8} {
			g := newGroup(ctx)
			beats := cohort.startHeartbeats(g, cohort.leases, rate, (*worker).renewNext)
			g.stop()
			if cohort.dropEnded(); len(beats) != want || len(cohort.leases) != 8 {
				t.Errorf("%v a second: %d heartbeaters, want %d", rate, len(beats), want)
			}
		}
	})
}
