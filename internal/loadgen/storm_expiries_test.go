package loadgen

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// feedExpiries feeds events to expiries of three silent leases and a living one. Their
// last renewals were sent at the start and got their response 10 ms later.
func feedExpiries(t *testing.T, events ...string) (*expiries, *StormResult) {
	t.Helper()
	b := newExpiries("b-", 4, 3, time.Second)
	start := time.Now()
	batch := []lease{{id: "b-0", number: 0}, {id: "b-1", number: 1}, {id: "b-2", number: 2}}
	b.noteLastRenewals(batch, nil, start, start.Add(10*time.Millisecond))
	for _, e := range events {
		var (
			n    int
			kind string
			ms   int
		)
		if _, err := fmt.Sscanf(e, "%d %s %d", &n, &kind, &ms); err != nil {
			t.Fatal(e, err)
		}
		data := fmt.Sprintf(`{"revision":5,"type":%q,"id":"b-%d","certificate":{"id":"b-%d","overdue_ms":40}}`, kind, n, n)
		b.handleEvent(0, []byte(data), start.Add(time.Duration(ms)*time.Millisecond))
	}
	var out StormResult
	b.fillResult(&out)
	return b, &out
}

func isDone(b *expiries) bool {
	select {
	case <-b.all:
		return true
	default:
		return false
	}
}

func TestExpiriesOfSilentLeases(t *testing.T) {
	b, got := feedExpiries(t, "2 expired 1100", "0 expired 1200", "0 expired 1300", "1 expired 1400")
	if got.Expired != 3 || got.Unexpired+got.Early+got.LiveDied+got.Held != 0 || !isDone(b) {
		t.Errorf("got %+v", got)
	}
	if got.SpreadMS != 300 || got.SilenceMS != 10 || got.Seconds < 1.389 || got.Seconds > 1.391 {
		t.Errorf("spread %v, silence %v, %v s", got.SpreadMS, got.SilenceMS, got.Seconds)
	}
	near := func(got, want float64) bool { return got >= want && got < want*1.02 }
	if !near(got.Late.P50, 200) || !near(got.Late.Max, 400) || !near(got.LateLeast.Max, 390) || !near(got.Overdue.P50, 40) {
		t.Errorf("late %+v, at least %+v, overdue %+v", got.Late, got.LateLeast, got.Overdue)
	}
}

func TestWrongExpiriesAreReported(t *testing.T) {
	b, got := feedExpiries(t, "2 expired 999", "3 expired 1500")
	if got.Early != 1 || got.LiveDied != 1 || got.Expired != 1 || got.Unexpired != 2 || isDone(b) || got.Failed() == nil {
		t.Errorf("got %+v", got)
	}
}

func TestExpiriesBeforeTheLastRenewal(t *testing.T) {
	b := newExpiries("b-", 2, 2, time.Second)
	b.handleEvent(0, []byte(`{"type":"expired","id":"b-1"}`), time.Now())
	var got StormResult
	b.fillResult(&got)
	if got.Early != 0 || got.Expired != 1 {
		t.Errorf("got %+v", got)
	}
}

func TestExpiryAfterARefusedRenewalIsNotEarly(t *testing.T) {
	b := newExpiries("b-", 2, 2, time.Second)
	now := time.Now()
	b.noteLastRenewals([]lease{{number: 0, epoch: 5}, {number: 1, epoch: 6}}, map[uint64]wire.Code{6: wire.CodeLeaseEnded}, now, now)
	b.handleEvent(0, []byte(`{"type":"expired","id":"b-1"}`), now)
	var got StormResult
	b.fillResult(&got)
	if got.Early != 0 || got.Refused != 1 || got.Expired != 1 || got.Late.Max != 0 || got.Failed() == nil {
		t.Errorf("got %+v", got)
	}
}

func TestHeldLeasesDoNotCountAsUnexpired(t *testing.T) {
	b, got := feedExpiries(t, "0 held 1100", "1 expired 1100", "2 held 1200", "2 held 1200", "3 held 1300")
	if got.Held != 2 || got.Expired != 1 || got.Unexpired != 0 || !isDone(b) || got.Failed() != nil {
		t.Errorf("got %+v", got)
	}
	_, got = feedExpiries(t, "0 held 1100", "0 released 1200", "1 held 1100", "1 expired 1300")
	if got.Held != 0 || got.Expired != 1 || got.Unexpired != 2 {
		t.Errorf("released: got %+v", got)
	}
}

func TestExpiriesOfOtherLeasesDoNotCount(t *testing.T) {
	b, got := feedExpiries(t, "7 expired 1100", "0 registered 1100")
	b.handleEvent(0, []byte(`{"type":"expired","id":"c-0"}`), time.Now())
	b.handleEvent(0, []byte(`{"type":"expired","id":"b-"}`), time.Now())
	b.handleEvent(0, nil, time.Now())
	if b.expiredCount() != 0 || got.Unexpired != 3 {
		t.Errorf("got %+v", got)
	}
}

func TestExpiredLeasesAreNotEndedAgain(t *testing.T) {
	b, _ := feedExpiries(t, "1 expired 1100")
	leases := []lease{{number: 0, epoch: 5}, {number: 1, epoch: 6}}
	b.forgetExpired(leases)
	if leases[0].epoch != 5 || leases[1].epoch != 0 {
		t.Errorf("got %+v", leases)
	}
}
