//go:build linux

package interop

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"
)

const (
	requestInterval = 40 * time.Millisecond
	// recentRequests is how many requests in a row show which instances a proxy uses.
	recentRequests = 15
)

// load sends requests for web to a proxy at a steady rate, however long they take. It repeats none.
type load struct {
	proxy string

	mu       sync.Mutex // protects the slice
	requests []*request
}

// request is one request of a load.
type request struct {
	sent time.Time
	done chan struct{} // closed when app and err are set
	app  string        // the address of the instance that responded
	err  error
}

func startLoad(t testing.TB, proxy, addr string) *load {
	l := &load{proxy: proxy}
	// Go repeats a GET that fails on a reused connection.
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: patience}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for tick := time.Tick(requestInterval); t.Context().Err() == nil; <-tick {
			r := &request{sent: time.Now(), done: make(chan struct{})}
			l.mu.Lock()
			l.requests = append(l.requests, r)
			l.mu.Unlock()
			running.Go(func() {
				defer close(r.done)
				r.app, r.err = fetchWith(client, "http://"+addr, "web")
			})
		}
	})
	return l
}

// since returns the requests from that time until now, once they have ended.
func (l *load) since(began time.Time) []*request {
	l.mu.Lock()
	requests := slices.DeleteFunc(slices.Clone(l.requests), func(r *request) bool { return r.sent.Before(began) })
	l.mu.Unlock()
	for _, r := range requests {
		<-r.done
	}
	return requests
}

// waitForApps waits until the latest requests since began have succeeded at exactly these addresses.
func (l *load) waitForApps(t testing.TB, began time.Time, want []string) {
	t.Helper()
	retry(t, patience, func() error {
		requests := l.since(began)
		if len(requests) < recentRequests {
			return fmt.Errorf("%s got only %d requests", l.proxy, len(requests))
		}
		var reached []string
		for _, r := range requests[len(requests)-recentRequests:] {
			if r.err != nil {
				return fmt.Errorf("%s: %w", l.proxy, r.err)
			}
			reached = append(reached, r.app)
		}
		slices.Sort(reached)
		return sameElements("the apps behind "+l.proxy, slices.Compact(reached), want)
	})
}

// tally sums up the requests of a scenario.
type tally struct {
	sent, failed int
	first, last  time.Duration // from the beginning until a request was sent that failed
	err          error         // of the first
}

func (l *load) count(began time.Time) (sum tally) {
	for _, r := range l.since(began) {
		if sum.sent++; r.err == nil {
			continue
		}
		sum.last = r.sent.Sub(began).Round(time.Millisecond)
		if sum.failed++; sum.failed == 1 {
			sum.first, sum.err = sum.last, r.err
		}
	}
	return sum
}

func (sum tally) String() string {
	text := fmt.Sprintf("%d of %d requests failed", sum.failed, sum.sent)
	if sum.failed > 0 {
		text += fmt.Sprintf(", from %s to %s: %v", sum.first, sum.last, sum.err)
	}
	return text
}
