//go:build e2e

package e2e_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// A fleet whose retries renewed nothing would blame the cluster for its own expiries.
func TestTheFleetsRetriesRenew(t *testing.T) {
	t.Parallel()
	node, err := url.Parse(startCluster(t, 1)[0].endpoint())
	if err != nil {
		t.Fatal(err)
	}

	var heartbeats atomic.Int32
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(node) }} // adds no X-Forwarded-For
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy.ModifyResponse = func(res *http.Response) error {
		if !strings.HasSuffix(res.Request.URL.Path, "/heartbeat") {
			return nil
		}
		body, err := io.ReadAll(res.Body)
		res.Body.Close()
		res.Body = io.NopCloser(bytes.NewReader(body))
		if bytes.Contains(body, []byte(`"duplicate":true`)) {
			t.Errorf("a retry renewed nothing: %s", body)
		}
		if heartbeats.Add(1) <= 3 {
			return errors.New("the response is lost")
		}
		return err
	}
	lossy := httptest.NewServer(proxy)
	t.Cleanup(lossy.Close)

	launch(t, []string{lossy.URL}, 1, time.Minute, 100*time.Millisecond).checkAliveWithin(t, time.Minute)
}
