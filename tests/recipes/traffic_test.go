//go:build deploy && linux

package recipes_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// httpClient opens a connection for each request, because net/http would repeat one that fails on a reused connection.
var httpClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 20 * time.Second}

// request returns the body of a response with the status 200.
func request(method, url string) (string, error) {
	req, err := http.NewRequest(method, url, nil)
	if err != nil {
		return "", err
	}
	if strings.HasSuffix(req.URL.Path, "/web") {
		req.Host = "www.example.com"
	}
	response, err := httpClient.Do(req)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s", method, url, response.Status)
	}
	return string(body), err
}

// traffic sends steady requests through balancers: ten per second through each, and always one slow request.
// Every other one is a POST, which a balancer must not repeat once an instance may have received it.
type traffic struct {
	site    *site
	cancel  context.CancelFunc
	senders sync.WaitGroup

	mu       sync.Mutex
	sent     int
	failures []string
}

// awaitResponses fails unless each balancer soon gets the status 200 from an instance.
func (s *site) awaitResponses(balancers []balancer) {
	s.Helper()
	for _, b := range balancers {
		poller.Retry(s, timeout, func() error {
			_, err := request("GET", b.url+"/web")
			return err
		})
	}
}

// startTraffic waits until each balancer reaches an instance, and then starts the requests.
func (s *site) startTraffic(balancers []balancer) *traffic {
	s.Helper()
	s.awaitResponses(balancers)

	ctx, cancel := context.WithCancel(s.Context())
	tr := &traffic{site: s, cancel: cancel}
	s.Cleanup(tr.stop)
	for _, b := range balancers {
		tr.senders.Go(func() {
			for range backoff.Ticks(ctx, 200*time.Millisecond) {
				tr.senders.Go(func() { tr.send(b, "GET", "/web") })
				tr.senders.Go(func() { time.Sleep(100 * time.Millisecond); tr.send(b, "POST", "/web") })
			}
		})
	}
	tr.senders.Go(func() {
		for i := 0; backoff.Sleep(ctx, 50*time.Millisecond); i++ {
			tr.send(balancers[i%len(balancers)], "POST", "/web?seconds=3")
		}
	})
	return tr
}

func (tr *traffic) send(b balancer, method, path string) {
	began := timeOfDay()
	_, err := request(method, b.url+path)

	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.sent++; err != nil {
		tr.failures = append(tr.failures, fmt.Sprintf("%s %s: %v", began, b.name, err))
	}
}

func (tr *traffic) stop() {
	tr.cancel()
	tr.senders.Wait()
}

// expectRecovery accepts the failures so far, such as those of a crash, and expects no more.
func (tr *traffic) expectRecovery() {
	tr.site.Helper()
	tr.mu.Lock()
	tr.site.step("%d of %d requests have failed so far", len(tr.failures), tr.sent)
	tr.sent, tr.failures = 0, nil
	tr.mu.Unlock()

	time.Sleep(2 * time.Second)
	tr.expectNoFailure()
}

// expectNoFailure ends the traffic, and fails if a request has.
func (tr *traffic) expectNoFailure() {
	tr.site.Helper()
	tr.stop()
	tr.site.step("%d of %d requests failed", len(tr.failures), tr.sent)
	if len(tr.failures) > 0 || tr.sent == 0 {
		tr.site.Errorf("the first failures:\n%s", strings.Join(tr.failures[:min(len(tr.failures), 10)], "\n"))
	}
}
