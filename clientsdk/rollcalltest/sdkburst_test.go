package rollcalltest_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

// traffic counts the connections of a client, and the waiters that have polled for their turn.
type traffic struct {
	conns   atomic.Int32
	pollers sync.Map // by path, whether the last request was a long poll
}

func (c *traffic) config(session bool) clientsdk.Config {
	return clientsdk.Config{Session: session, MaxConns: 8, RequestTimeout: time.Minute, WrapTransport: func(next http.RoundTripper) http.RoundTripper {
		return countingTransport{next, c}
	}}
}

type countingTransport struct {
	next http.RoundTripper
	*traffic
}

func (c countingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasSuffix(r.URL.Path, "/lock") {
		c.pollers.Store(r.URL.Path, r.URL.Query().Has("wait_ms"))
	}

	body := &countingBody{traffic: c.traffic}
	trace := &httptrace.ClientTrace{
		ConnectStart: func(string, string) { c.conns.Add(1) },
		PutIdleConn:  func(error) { body.counted.Store(true) },
	}
	res, err := c.next.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
	if err == nil && !res.Close && res.StatusCode != http.StatusSwitchingProtocols {
		body.ReadCloser, res.Body = res.Body, body
	}
	return res, err
}

// countingBody takes a connection off the count if net/http drops it after a complete response, which it
// does when its writing goroutine gets no CPU for 50 ms. Connections that the client wastes still count.
type countingBody struct {
	io.ReadCloser
	*traffic
	counted atomic.Bool // net/http has offered the connection to its pool, or the drop is counted
}

func (b *countingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF && !b.counted.Swap(true) {
		b.conns.Add(-1)
	}
	return n, err
}

// The waiters of two clients are mixed in the queue, so neither client may serve its own first.
func TestManyWaitersShareFewConnectionsAndKeepTheirOrder(t *testing.T) {
	const waiters = 60
	for _, session := range []bool{false, true} {
		t.Run(fmt.Sprint("session ", session), func(t *testing.T) {
			s, counted := rollcalltest.New(t), new(traffic)
			clients := []*clientsdk.Client{s.Client(counted.config(session)), s.Client(counted.config(session))}
			observer, ttl := s.Client(), clientsdk.LockTTL(10*time.Minute)
			first := mustAcquire(t, clients[0], ttl)

			var mu sync.Mutex
			var order []int
			var done sync.WaitGroup
			for i := range waiters {
				done.Go(func() {
					if err := clients[i%3%2].Lead(t.Context(), "job", func(context.Context, uint64) error {
						mu.Lock()
						defer mu.Unlock()
						order = append(order, i)
						return nil
					}, ttl); err != nil {
						t.Error(err)
					}
				})
				awaitLock(t, observer, func(l *wire.Lock) bool { return l.Waiting == i+1 })
			}

			pollers := 0
			for range counted.pollers.Range {
				pollers++
			}
			mustRelease(t, first)
			done.Wait()

			if len(order) != waiters || !slices.IsSorted(order) {
				t.Errorf("the waiters got the lock in the order %v", order)
			}
			// Two of each client poll, and perhaps one whose grant has overtaken an earlier one.
			if conns := counted.conns.Load(); pollers > 10 || conns > waiters/2 {
				t.Errorf("%d waiters polled at once, and the clients opened %d connections", pollers, conns)
			}
		})
	}
}

func TestWaitersOfOneClientFillAllSlotsOfALock(t *testing.T) {
	const limit = 10
	c := rollcalltest.New(t).Client()
	first := mustAcquire(t, c) // its limit of 1 keeps the others waiting

	var holding, done sync.WaitGroup
	holding.Add(limit)
	for range limit {
		done.Go(func() {
			lock, err := c.Acquire(t.Context(), "job", clientsdk.LockLimit(limit))
			holding.Done()
			holding.Wait()
			if err != nil || lock.Release(t.Context()) != nil {
				t.Error("a waiter failed: ", err)
			}
		})
	}
	awaitLock(t, c, func(l *wire.Lock) bool { return l.Waiting == limit })

	mustRelease(t, first)
	done.Wait()
}

func TestWaitersOfManyLocksShareALimitedNumberOfPolls(t *testing.T) {
	const locks, maxPolls = 300, 256
	s, counted := rollcalltest.New(t), new(traffic)
	holder, waiter, ttl := s.Client(), s.Client(counted.config(false)), clientsdk.LockTTL(10*time.Minute)

	ctx, cancel := context.WithCancel(t.Context())
	var done sync.WaitGroup
	defer done.Wait()
	defer cancel()
	held, won := map[string]*clientsdk.Lock{}, make(chan string, locks)
	for i := range locks {
		name := fmt.Sprint("order-", i)
		lock, err := holder.Acquire(ctx, name, ttl)
		if err != nil {
			t.Fatal(err)
		}
		held[name] = lock
		done.Go(func() {
			if _, err := waiter.Acquire(ctx, name, ttl); err == nil {
				won <- name
			}
		})
	}

	var asking []string
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		asking = nil
		polling := 0
		for path, long := range counted.pollers.Range {
			if long == true {
				polling++
			} else {
				name, _, _ := strings.Cut(strings.TrimPrefix(path.(string), wire.PathLeases+"/"), ":")
				asking = append(asking, name)
			}
		}
		if polling == maxPolls && len(asking) == locks-maxPolls {
			break
		}
		if polling > maxPolls || time.Now().After(deadline) {
			t.Fatalf("%d waiters have a long poll, and %d have none", polling, len(asking))
		}
	}

	mustRelease(t, held[asking[0]])
	select {
	case <-won:
	case <-time.After(time.Minute):
		t.Error("a waiter without a long poll has not learned of its turn")
	}
}

func TestABurstIsServedOverMaxConns(t *testing.T) {
	counted := new(traffic)
	c := rollcalltest.New(t).Client(counted.config(false))

	var done sync.WaitGroup
	for i := range 300 {
		done.Go(func() {
			name := fmt.Sprint("order-", i)
			if err := c.Lead(t.Context(), name, func(ctx context.Context, _ uint64) error {
				_, err := c.Send(ctx, name, clientsdk.Message{Body: i})
				return err
			}, clientsdk.LockTTL(10*time.Minute)); err != nil {
				t.Error(err)
			}
		})
	}
	done.Wait()

	if conns := counted.conns.Load(); conns > 8 {
		t.Errorf("the client opened %d connections, want at most 8", conns)
	}
}
