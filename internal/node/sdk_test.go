package node

import (
	"context"
	"log/slog"
	"net/http"
	"path"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// waitingAt remembers which node got the last long poll or stream.
type waitingAt struct {
	http.RoundTripper
	mu   sync.Mutex
	host map[string]string // by the last part of the path
}

func (a *waitingAt) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodGet {
		a.mu.Lock()
		a.host[path.Base(r.URL.Path)] = r.URL.Hostname()
		a.mu.Unlock()
	}
	return a.RoundTripper.RoundTrip(r)
}

// A watch and an inbox of the SDK wait at a node that loses its peers, but not its
// clients. They must go on at another node, and get the events from there.
func TestClientsLeaveANodeThatIsCutOff(t *testing.T) {
	for _, what := range []string{"watch", "messages"} {
		t.Run(what, func(t *testing.T) {
			runInBubble(t, func(c *cluster) {
				c.startThreeNodes()
				at := &waitingAt{RoundTripper: c.client.Transport, host: map[string]string{}}
				sdk, err := clientsdk.New(clientsdk.Config{
					Transport: at, Endpoints: []string{"http://10.0.0.1:7700", "http://10.0.0.2:7700", "http://10.0.0.3:7700"},
					Logger: slog.New(slog.DiscardHandler),
				})
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithCancel(context.Background())
				lease, err := sdk.Register(ctx, clientsdk.Registration{ID: "reader"})
				if err != nil {
					t.Fatal(err)
				}
				heard, ended := make(chan struct{}, 100), make(chan struct{})
				go func() {
					defer close(ended)
					if what == "messages" {
						_ = sdk.Inbox(ctx, lease, clientsdk.InboxConfig{}, func(context.Context, clientsdk.Received) error {
							heard <- struct{}{}
							return nil
						})
						return
					}
					for change := range sdk.Watch(ctx, clientsdk.WatchQuery{Service: "web"}) {
						if change.ID != "" {
							heard <- struct{}{}
						}
					}
				}()
				sleep(2 * time.Second)
				at.mu.Lock()
				host := at.host[what]
				at.mu.Unlock()
				var cutOff, other *runningNode
				for _, r := range c.nodes {
					if r.host == host {
						cutOff = r
					} else {
						other = r
					}
				}
				c.isolateNode(cutOff)
				sleep(10 * time.Second) // the others may have to elect
				c.mustRequest(other, "PUT", "/v1/leases/new", wire.Registration{Service: "web", TTLMS: 3_600_000}, http.StatusCreated)
				c.mustRequest(other, "POST", "/v1/mailboxes/reader/messages", map[string]any{"body": "hello"}, http.StatusCreated)
				select {
				case <-heard:
				case <-time.After(30 * time.Second):
					t.Error("nothing was heard in 30 s")
				}
				cancel()
				<-ended
				_ = sdk.Close()
				c.reconnectNode(cutOff)
			})
		})
	}
}
