package loadgen

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"
	"go.uber.org/goleak"

	"github.com/rollcall/rollcall/api/wire"
)

func TestMain(m *testing.M) {
	dialTCP = dialFakeHost
	goleak.VerifyTestMain(m)
}

// fakeCluster keeps leases by epoch, as far as the driver needs it.
type fakeCluster struct {
	mu       sync.Mutex
	epochs   uint64
	seqs     map[uint64]uint64 // seq of each living epoch
	renewals int64
	hosts    map[string]int // requests by Host
	media    map[string]int // batches by their media type
	sizes    map[int]int    // batches by their number of heartbeats
	refuse   func(r *http.Request) *wire.Problem
}

func newFakeCluster() *fakeCluster {
	return &fakeCluster{
		seqs: make(map[uint64]uint64), hosts: make(map[string]int), media: make(map[string]int), sizes: make(map[int]int),
	}
}

func (f *fakeCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == wire.PathMetrics {
		(&fakeMetrics{values: someMetrics()}).ServeHTTP(w, r)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hosts[r.Host]++
	if f.refuse != nil {
		if p := f.refuse(r); p != nil {
			respond(w, p.Status, p)
			return
		}
	}
	switch {
	case r.Method == "PUT":
		f.epochs++
		f.seqs[f.epochs] = 0
		respond(w, 201, wire.Grant{Epoch: f.epochs})
	case r.Method == "DELETE":
		var epoch uint64
		_ = json.Unmarshal([]byte(r.URL.Query().Get("epoch")), &epoch)
		delete(f.seqs, epoch)
		respond(w, 200, wire.Certificate{})
	case r.URL.Path == wire.PathHeartbeats:
		f.batch(w, r)
	default:
		f.beat(w, r)
	}
}

func (f *fakeCluster) beat(w http.ResponseWriter, r *http.Request) {
	var b wire.Heartbeat
	if err := json.NewDecoder(r.Body).Decode(&b); err != nil {
		respond(w, 400, wire.Problem{Code: wire.CodeInvalidRequest})
		return
	}
	seq, ok := f.seqs[b.Epoch]
	if !ok {
		respond(w, 410, wire.Problem{Code: wire.CodeLeaseEnded})
		return
	}
	f.renew(b.Epoch, b.Seq)
	respond(w, 200, wire.Renewed{Epoch: b.Epoch, Seq: b.Seq, Duplicate: seq == b.Seq})
}

func (f *fakeCluster) renew(epoch, seq uint64) {
	if seq > f.seqs[epoch] {
		f.seqs[epoch] = seq
		f.renewals++
	}
}

func (f *fakeCluster) batch(w http.ResponseWriter, r *http.Request) {
	var h wire.Heartbeats
	body, _ := io.ReadAll(r.Body)
	media := r.Header.Get("Content-Type")
	switch media {
	case wire.TypeBeats:
		for b := body; len(b) > 0; b = b[16:] {
			h.Beats = append(h.Beats, [2]uint64{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])})
		}
	case wire.TypeCBOR:
		_ = cbor.Unmarshal(body, &h)
	default:
		_ = json.Unmarshal(body, &h)
	}
	f.media[media]++
	f.sizes[len(h.Beats)]++
	result := wire.HeartbeatsResult{Rejected: []wire.RejectedBeat{}}
	for _, b := range h.Beats {
		if _, ok := f.seqs[b[0]]; !ok {
			result.Rejected = append(result.Rejected, wire.RejectedBeat{Epoch: b[0], Seq: b[1], Code: wire.CodeLeaseEnded})
			continue
		}
		f.renew(b[0], b[1])
		result.Accepted++
	}
	respond(w, 200, result)
}

func respond(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", wire.TypeJSON)
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v)
}

func newTarget(endpoints ...string) *Target {
	return new(withDefaults(Target{Endpoints: endpoints}, targetDefaults))
}

func TestSingleRunRenewsAndEndsItsLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster()
		endpoints := []string{serve(t, cluster), serve(t, cluster)}
		got, err := Run(t.Context(), Config{Target: Target{Endpoints: endpoints}, Leases: 50, Workers: 4, Duration: 100 * time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		if got.Grants != 50 || got.Errors != 0 || got.GrantErrors != 0 || got.LeasesLost != 0 {
			t.Fatalf("result %+v", got)
		}
		if got.Renewals == 0 || got.Renewals != cluster.renewals || got.Requests != got.Renewals {
			t.Fatalf("told of %d renewals in %d requests, the cluster saw %d", got.Renewals, got.Requests, cluster.renewals)
		}
		if len(cluster.seqs) != 0 {
			t.Fatalf("%d leases were left behind", len(cluster.seqs))
		}
		if len(cluster.hosts) != 2 {
			t.Fatalf("requests by host: %v", cluster.hosts)
		}
		checkLatency(t, got)
	})
}

func checkLatency(t *testing.T, r *Result) {
	t.Helper()
	l := r.Latency
	if l.P50 <= 0 || l.P50 > l.P99 || l.P99 > l.P999 || l.P999 > l.Max {
		t.Errorf("latency %+v", l)
	}
	sum := int64(0)
	for _, b := range r.Distribution {
		sum += b.Count
	}
	if sum != r.Requests {
		t.Errorf("distribution counts %d of %d requests", sum, r.Requests)
	}
}

func TestBatchRunFillsItsBatches(t *testing.T) {
	for codec, media := range map[string]string{CodecJSON: wire.TypeJSON, CodecBinary: wire.TypeBeats, CodecCBOR: wire.TypeCBOR} {
		t.Run(codec, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newFakeCluster()
				got, err := Run(t.Context(), Config{
					Target: Target{Endpoints: []string{serve(t, cluster)}}, Mode: ModeBatch, Codec: codec,
					Leases: 250, Workers: 64, Batch: 100, Duration: 300 * time.Millisecond, Keep: true,
				})
				if err != nil {
					t.Fatal(err)
				}
				if got.Workers != 2 || got.BeatsPerRequest != 100 || got.Renewals != 100*got.Requests || got.Renewals != cluster.renewals {
					t.Fatalf("result %+v; the cluster saw %d", got, cluster.renewals)
				}
				if cluster.media[media] == 0 || len(cluster.media) != 1 || len(cluster.sizes) != 1 {
					t.Fatalf("media types %v, sizes %v", cluster.media, cluster.sizes)
				}
				if len(cluster.seqs) != 250 {
					t.Fatalf("%d leases were kept, want 250", len(cluster.seqs))
				}
			})
		})
	}
}

func TestEndedLeasesAreCountedAndForgotten(t *testing.T) {
	for _, mode := range []string{ModeSingle, ModeBatch} {
		t.Run(mode, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newFakeCluster()
				cluster.refuse = func(r *http.Request) *wire.Problem {
					if r.Method == "POST" { // at the first heartbeat, all leases but ten have ended
						for epoch := range cluster.seqs {
							if epoch > 10 {
								delete(cluster.seqs, epoch)
							}
						}
					}
					return nil
				}
				got, err := Run(t.Context(), Config{
					Target: Target{Endpoints: []string{serve(t, cluster)}}, Mode: mode, Leases: 40, Workers: 2, Batch: 20, Duration: 400 * time.Millisecond,
				})
				if err != nil {
					t.Fatal(err)
				}
				if got.LeasesLost != 30 || got.ErrorCodes["lease_ended"] != 30 || got.Errors != 30 || got.Renewals == 0 {
					t.Fatalf("result %+v", got)
				}
			})
		})
	}
}

func TestRetryableRefusalsAreRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster()
		seen := 0
		cluster.refuse = func(*http.Request) *wire.Problem {
			if seen++; seen%3 == 1 {
				return &wire.Problem{Status: 503, Code: wire.CodeNoLeader, Retryable: true}
			}
			return nil
		}
		got, err := Run(t.Context(), Config{Target: Target{Endpoints: []string{serve(t, cluster)}}, Leases: 3, Workers: 1, Duration: 100 * time.Millisecond, Keep: true})
		if err != nil {
			t.Fatal(err)
		}
		if got.Grants != 3 || got.GrantErrors == 0 || got.ErrorCodes["no_leader"] == 0 || got.Renewals == 0 {
			t.Fatalf("result %+v", got)
		}
	})
}

func TestFinalRefusalEndsTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster()
		cluster.refuse = func(*http.Request) *wire.Problem {
			return &wire.Problem{Status: 400, Code: wire.CodeInvalidRequest, Detail: "ttl_ms"}
		}
		_, err := Run(t.Context(), Config{Target: Target{Endpoints: []string{serve(t, cluster)}}, Leases: 30, Workers: 3, Duration: time.Hour})
		var p *wire.Problem
		if !errors.As(err, &p) || p.Code != wire.CodeInvalidRequest {
			t.Fatalf("got %v", err)
		}
	})
}

func TestDeadEndpointIsLeftForALivingOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster()
		dead := newFakeHost(t).url()
		got, err := Run(t.Context(), Config{Target: Target{Endpoints: []string{dead, serve(t, cluster)}}, Leases: 8, Workers: 4, Duration: 300 * time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		if got.Grants != 8 || got.GrantErrors == 0 || got.Renewals == 0 {
			t.Fatalf("result %+v", got)
		}
	})
}

func TestRunGivesUpWithoutAnyResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dead := newFakeHost(t).url()
		leaderless := newFakeCluster()
		leaderless.refuse = func(*http.Request) *wire.Problem {
			return &wire.Problem{Status: 503, Code: wire.CodeNoLeader, Retryable: true}
		}
		for url, code := range map[string]wire.Code{dead: "", serve(t, leaderless): wire.CodeNoLeader} {
			got, err := Run(t.Context(), Config{Target: Target{Endpoints: []string{url}, Timeout: 100 * time.Millisecond}, Leases: 4, Duration: time.Hour})
			var p *wire.Problem
			if err == nil || errors.As(err, &p) != (code != "") || p != nil && p.Code != code {
				t.Errorf("%s: %v", url, err)
			}
			if got.GrantErrors == 0 || got.Interrupted {
				t.Errorf("%s: result %+v", url, got)
			}
		}
	})
}

func TestInterruptedRunReportsItsMeasurements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		phases := map[string]bool{}
		cfg := Config{Target: *newTarget(serve(t, cluster)), Leases: 10, Workers: 2, Duration: time.Hour}
		cfg.Watch = func(p Progress) {
			phases[p.Phase] = true
			if p.Phase == PhaseRenew && p.Done > 0 {
				cancel()
			}
		}
		got, err := Run(ctx, cfg)
		if err != nil || !got.Interrupted || got.Renewals == 0 || got.Seconds > 600 {
			t.Fatalf("result %+v, %v", got, err)
		}
		if len(cluster.seqs) != 0 {
			t.Fatalf("%d leases were left behind", len(cluster.seqs))
		}
		if !phases[PhaseGrant] || !phases[PhaseRenew] || !phases[PhaseEnd] {
			t.Fatalf("phases told of: %v", phases)
		}
	})
}

func TestSilentServerTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := make(chan struct{})
		url := serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			select {
			case <-hang:
			case <-r.Context().Done():
			}
		}))
		defer close(hang)
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		got, err := Run(ctx, Config{Target: Target{Endpoints: []string{url}}, Leases: 1, Workers: 1, Keep: true})
		if err != nil || got.Grants != 0 || got.GrantErrors != 1 {
			t.Fatalf("result %+v, %v", got, err)
		}
	})
}

func TestConfigIsChecked(t *testing.T) {
	for want, cfg := range map[string]Config{
		"no endpoint":         {},
		"want http://host":    {Target: Target{Endpoints: []string{"ftp://x"}}},
		`mode "other"`:        {Target: Target{Endpoints: []string{"http://x"}}, Mode: "other"},
		"pipeline 1025":       {Target: Target{Endpoints: []string{"http://x"}}, Mode: ModeSession, Pipeline: 1025},
		`codec "xml"`:         {Target: Target{Endpoints: []string{"http://x"}}, Codec: "xml"},
		"batch 10001":         {Target: Target{Endpoints: []string{"http://x"}}, Mode: ModeBatch, Batch: 10_001},
		"leases -1":           {Target: Target{Endpoints: []string{"http://x"}}, Leases: -1},
		`service "a b"`:       {Target: Target{Endpoints: []string{"http://x"}}, Service: "a b"},
		`prefix "."`:          {Target: Target{Endpoints: []string{"http://x"}, Prefix: "."}},
		"duration -1s":        {Target: Target{Endpoints: []string{"http://x"}}, Duration: -time.Second},
		"workers -3":          {Target: Target{Endpoints: []string{"http://x"}}, Workers: -3},
		"ttl 1ns":             {Target: Target{Endpoints: []string{"http://x"}}, TTL: 1},
		`ns "not a name"`:     {Target: Target{Endpoints: []string{"http://x"}, NS: "not a name"}},
		`endpoint "http://%"`: {Target: Target{Endpoints: []string{"http://%"}}},
	} {
		if _, err := Run(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", want, err)
		}
	}
}

// BenchmarkExchange measures what a heartbeat costs the driver, including the fake
// server in the same process.
func BenchmarkExchange(b *testing.B) {
	body := []byte(`{"id":"bench-1","epoch":1,"seq":1,"ttl_ms":10000,"expires_in_ms":10000,"heartbeat_every_ms":3333,"pending":0,"duplicate":false,"revision":1}`)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(body) }))
	defer server.Close()
	c := newCohort(newTarget(server.URL), leaseTemplate{}, 0, 1)
	w := c.newPool(b.Context(), c.leases, 1).workers[0]
	defer w.close()
	b.ReportAllocs()
	for b.Loop() {
		w.renewNext(time.Now())
	}
}
