package link

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/node/config"
)

// earlierCluster ignores what updates say of watched services, until it is upgraded.
type earlierCluster struct {
	next     http.RoundTripper
	upgraded *atomic.Bool
}

func (c earlierCluster) RoundTrip(req *http.Request) (*http.Response, error) {
	if c.upgraded.Load() || !strings.HasPrefix(req.URL.Path, wire.PathCatalogNodes) {
		return c.next.RoundTrip(req)
	}

	req = req.Clone(req.Context())
	req.Body = blankOut(req.Body, `"Watched":true,`)
	res, err := c.next.RoundTrip(req)
	if err == nil {
		res.Body = blankOut(res.Body, `,"watches":true`)
	}
	return res, err
}

func blankOut(body io.ReadCloser, text string) io.ReadCloser {
	defer body.Close()
	blanked := bytes.ReplaceAll(must(io.ReadAll(body)), []byte(text), bytes.Repeat([]byte(" "), len(text)))
	return io.NopCloser(bytes.NewReader(blanked))
}

func TestInstanceBecomesAWatcherSoonAfterTheClusterCanTell(t *testing.T) {
	inCluster(t, 1, config.Config{}, func(t *testing.T, c *cluster) {
		serviceIs := func(want string) func() bool {
			return func() bool {
				l, err := c.admin.Lease(t.Context(), "site@m1")
				return err == nil && l.Service == want
			}
		}

		var upgraded atomic.Bool
		a := c.newAgent("m1")
		a.config.Client = c.client("10.0.2.1", func(next http.RoundTripper) http.RoundTripper { return earlierCluster{next, &upgraded} })
		a.start().awaitReady(time.Minute)

		record := a.serviceRecord("site", catalog.Passing)
		record.Service.Watched = true
		a.put(catalog.ServiceKey("m1", "site"), record)
		sleep(time.Minute)
		eventually(t, time.Second, "it is an instance", serviceIs("web"))

		upgraded.Store(true)
		eventually(t, 15*time.Second, "it is a watcher", serviceIs("web:watched"))
	})
}
