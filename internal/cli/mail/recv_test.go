package mail

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/lib/backoff"
)

// quorumless is a mailbox of two messages whose first acks find no quorum. It
// ends its reader when that reads on.
type quorumless struct {
	end context.CancelFunc

	mu    sync.Mutex // guards the rest
	fails int        // acks that are still to fail
	asked []string   // method, after and body
}

func (q *quorumless) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.asked = append(q.asked, strings.TrimSpace(r.Method+" "+r.URL.Query().Get("after")+string(body)))
	switch {
	case r.Method == http.MethodGet && len(q.asked) == 1:
		_, _ = io.WriteString(w, onePage)
	case r.Method == http.MethodGet:
		q.end()
	case q.fails > 0:
		q.fails--
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(w, `{"status":503,"code":"no_leader","retryable":true}`)
	default:
		_, _ = io.WriteString(w, `{"acked":2,"pending":0,"revision":10}`)
	}
}

// TestRecvRepeatsAFailedAck lets all three attempts of an ack fail. The next round
// must repeat the ack before it reads more, and print nothing twice.
func TestRecvRepeatsAFailedAck(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	q := &quorumless{end: cancel, fails: 3}
	server := httptest.NewServer(q)
	t.Cleanup(server.Close)
	t.Setenv("ROLLCALL_ADDR", server.URL)
	var out, errOut bytes.Buffer
	root := rollcall()
	root.SetArgs([]string{"recv", "web-1", "--follow", "--ack"})
	root.SetOut(&out)
	root.SetErr(&errOut)
	if err := root.ExecuteContext(ctx); err != nil {
		t.Fatal(err)
	}
	const ack = `POST {"ids":["m1","m2"]}`
	q.mu.Lock()
	defer q.mu.Unlock()
	clitest.CheckLines(t, q.asked, "GET 0", ack, ack, ack, ack, "GET 8")
	if strings.Count(out.String(), "m1") != 1 || !strings.Contains(errOut.String(), "acknowledged 2 messages") {
		t.Errorf("stdout:\n%s\nstderr %q", out.String(), errOut.String())
	}
}

// TestRecvFollowDoesNotSpin: a nacked message that nobody acknowledges is in every
// page, and the node answers at once. The command must print it once for each nack,
// print the gap after it once, and print new messages within a second.
func TestRecvFollowDoesNotSpin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		box := &unsettled{nacks: 1}
		client, err := clientsdk.New(clientsdk.Config{Transport: box})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		ctx, cancel := context.WithCancel(t.Context())
		var out, errOut bytes.Buffer
		cmd := newRecvCmd()
		cmd.SetContext(ctx)
		cmd.SetOut(&out)
		cmd.SetErr(&errOut)
		follow := &recvCommand{follow: true, limit: 1, wait: wire.DefaultWait}
		ended := make(chan error, 1)
		go func() { ended <- follow.followMailbox(cmd, &command.Client{Client: client}, "web-1") }()
		backoff.Sleep(ctx, 10*time.Minute)
		synctest.Wait()
		if n := box.asked.Load(); n > 700 {
			t.Errorf("%d questions in ten minutes", n)
		}
		const first = "gap: messages were dropped unread (expired)\n1970-01-01 00:00:00.000 UTC  m7  nacked once\n    1\n"
		if out.String() != first {
			t.Errorf("printed\n%s", out.String())
		}
		box.mu.Lock()
		box.nacks = 2
		box.mu.Unlock()
		backoff.Sleep(ctx, time.Second+time.Millisecond)
		synctest.Wait()
		if got := strings.TrimPrefix(out.String(), first); got != "1970-01-01 00:00:00.000 UTC  m7  nacked 2 times\n    1\n" {
			t.Errorf("then printed\n%s", got)
		}
		if got := strings.Count(errOut.String(), "holds back later messages"); got != 2 {
			t.Errorf("got %d warnings of the hold, want one for each of 2 nacks", got)
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// unsettled is a mailbox with a blocking message that is due again.
type unsettled struct {
	asked atomic.Int64

	mu    sync.Mutex
	nacks int
}

func (u *unsettled) RoundTrip(r *http.Request) (*http.Response, error) {
	u.asked.Add(1)
	u.mu.Lock()
	defer u.mu.Unlock()
	page := fmt.Sprintf(`{"messages":[{"id":"m7","offset":7,"body":1,"enqueued_at":"1970-01-01T00:00:00Z","attempts":%d,"blocking":true}],`+
		`"next":7,"gap":{"from":3,"to":6,"cause":"expired"}}`, u.nacks)
	return &http.Response{
		StatusCode: http.StatusOK, Request: r, Body: io.NopCloser(strings.NewReader(page)),
		Header: http.Header{"Content-Type": {wire.TypeJSON}},
	}, nil
}

// TestRecvDoesNotAcknowledgeUnprintedMessages: if printing failed, the
// message must stay in its mailbox.
func TestRecvDoesNotAcknowledgeUnprintedMessages(t *testing.T) {
	for _, form := range []string{"-o table", "-o json", "--follow", "--follow -o json"} {
		f := clitest.StartFake(t, map[string]string{
			"GET /v1/mailboxes/web-1/messages": onePage,
			"POST /v1/mailboxes/web-1/ack":     `{"acked":2,"pending":1,"revision":10}`,
		})
		var errOut bytes.Buffer
		code := rollcall.Exec(strings.Fields("recv web-1 --ack --wait 1s "+form), clitest.FullDisk, &errOut)
		if code != exit.Failed || errOut.String() != "rollcall: print: write /dev/stdout: no space left on device\n" {
			t.Fatalf("%s: exit code %d, stderr %q", form, code, errOut.String())
		}
		clitest.CheckLines(t, f.RequestLines(), "GET /v1/mailboxes/web-1/messages after=0&limit=100&wait_ms=1000")
	}
}
