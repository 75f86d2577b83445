package demo_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/demo"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const patience = time.Minute

// visitor uses a demo through its front.
type visitor struct {
	*testing.T
	addr   string
	alerts *alertLog
}

// TestDemo takes one demo through all steps, since each start takes seconds.
func TestDemo(t *testing.T) {
	alerts := &alertLog{}
	addr := startDemo(t, alerts)
	for _, step := range []struct {
		name string
		run  func(visitor)
	}{
		{"it begins with clients, mail and a warning that a requeue ends", checkBeginning},
		{"it has things of every kind, and none is in trouble", checkThings},
		{"wrong and foreign requests are refused", checkRefusals},
		{"a frozen client keeps its lease and a killed one does not", checkFreezeAndKill},
		{"a job fails and is repaired", checkFailingJob},
		{"locks, machines, people and devices break and return", checkOtherKinds},
		{"silent clients expire or are held", checkSilence},
		{"a frozen job is late", checkLateJob},
		{"the front outlives its nodes", checkNodeKills},
	} {
		if !t.Run(step.name, func(t *testing.T) { step.run(visitor{t, addr, alerts}) }) {
			return
		}
	}
}

func checkBeginning(v visitor) {
	v.await("/v1/alive?service=web", `"count":11`) // with those on machines
	v.await("/v1/silences", `"name":"worker-12"`)
	v.await("/v1/expectations", `"name":"db1"`)
	v.await("/v1/node", `"demo":true`)
	v.await("/v1/mailboxes/sensor-2", `"pending":3`)
	v.await("/v1/mailboxes/worker-3", `"dead":1`)
	v.alerts.await(v, "rollcall mailbox requeue worker-3 --all")
	var dead wire.DeadPage
	v.decode("/v1/mailboxes/worker-3/dead", &dead)
	sdk, err := clientsdk.New(clientsdk.Config{Endpoints: []string{v.addr}})
	v.check(err)
	defer sdk.Close()
	_, err = admin.New(sdk).Requeue(v.Context(), "worker-3", dead.Messages[0].ID)
	v.check(err)
	v.await("/v1/mailboxes/worker-3/messages/"+dead.Messages[0].ID, `"acked"`)
}

func checkRefusals(v visitor) {
	v.control("clients/web-9/kill", `"id":"web-9","service":"web","state":"killed"`)
	for _, c := range []struct{ method, path, host, origin, want string }{
		{"POST", "/demo/nodes/n1/kill", "", "http://other.example", "403"},
		{"POST", "/demo/nodes/n1/kill", "", "null", "403"},
		{"POST", "/demo/nodes/n1/kill", "other.example", "http://other.example", "403"},
		{"GET", "/v1/alive", "other.example", "", "403"},
		{"GET", "/v1/alive", "", "http://" + v.addr, "200"},
		{"GET", "/demo/nodes/n1/kill", "", "", "405"},
		{"POST", "/demo/nodes/n4/kill", "", "", "404"},
		{"POST", "/demo/nodes/n1/freeze", "", "", "404"},
		{"POST", "/demo/clients/nobody/kill", "", "", "404"},
		{"POST", "/demo/clients/web-1/tickle", "", "", "404"},
		{"POST", "/demo/clients/web-1/fail", "", "", "404"},
		{"POST", "/demo/clients/backup/drain", "", "", "404"},
		{"POST", "/demo/alerts", "", "", "400"},
		{"POST", "/demo/clients/web-9/freeze", "", "", "400"},
		{"POST", "/demo/clients/web-9/drain", "", "", "400"},
	} {
		if got := v.send(c.method, c.path, c.host, c.origin); !strings.HasPrefix(got, c.want) {
			v.Errorf("%+v: got %s", c, got)
		}
	}
	v.await("/demo/state", `"id":"n1","running":true`)
}

func checkFreezeAndKill(v visitor) {
	const path = "/v1/leases/sensor-8?consistency=linearizable"
	epochAfter := func(action, state string) uint64 {
		v.control("clients/sensor-8/"+action, `"id":"sensor-8","service":"sensor","state":"`+state)
		v.control("clients/sensor-8/revive", `"id":"sensor-8","service":"sensor","state":"running"`)
		v.control("clients/sensor-8/drain", `"draining"`) // shows which lease the client holds
		v.await(path, `"state":"draining"`)
		v.control("clients/sensor-8/revive", `"id":"sensor-8","service":"sensor","state":"running"`)
		v.await(path, `"state":"alive"`)
		var lease wire.Lease
		v.decode(path, &lease)
		return lease.Epoch
	}
	first := epochAfter("revive", "running")
	if got := epochAfter("freeze", "frozen"); got != first {
		v.Errorf("epoch after a short freeze: %d, want %d", got, first)
	}
	if got := epochAfter("kill", "killed"); got <= first {
		v.Errorf("epoch after a kill: %d, want more than %d", got, first)
	}
}

func checkSilence(v visitor) {
	for _, id := range []string{"web-1", "worker-4", "agent:db1", "sensor-1", "sensor-2", "sensor-3"} {
		v.control("clients/"+id+"/freeze", `"frozen"`)
	}
	v.await("/v1/leases/web-1/history", `"expired"`)
	v.await("/v1/leases/web-9/history", `"expired"`)
	v.await("/v1/mailboxes/worker-4", `"pending":1`)
	v.await("/v1/incidents?service=postgres", `"with_machine":true`)
	for _, id := range []string{"web-1", "worker-4", "agent:db1"} {
		v.control("clients/"+id+"/revive", `"running"`)
		v.await("/v1/leases/"+id, `"state":"alive"`)
	}
	v.await("/v1/mailboxes/worker-4", `"pending":0`)
	v.await("/v1/incidents?service=postgres&state=ended", `"outcome":"recovered"`)
	v.await("/v1/alive?service=sensor&state=held", `"state":"held"`)
}

func checkNodeKills(v visitor) {
	session, _, err := websocket.DefaultDialer.Dial("ws://"+v.addr+"/v1/session", http.Header{"Sec-WebSocket-Protocol": {"rollcall.v1.json"}})
	v.check(err)
	defer session.Close()
	v.check(session.SetReadDeadline(time.Now().Add(patience)))
	v.control("nodes/n1/kill", `"id":"n1","running":false`)
	for err == nil {
		_, _, err = session.ReadMessage()
	}
	if !websocket.IsCloseError(err, websocket.CloseAbnormalClosure) {
		v.Errorf("the session of a killed node ended with %v, want no goodbye", err)
	}
	v.await("/v1/leases/web-2?consistency=linearizable", `"state":"alive"`)
	v.awaitThing("job", "send-invoices", "ok")
	v.awaitThing("lock", "reports/daily", "held")
	if got := v.send("GET", "/v1/cluster", "", ""); strings.Contains(got, `"left"`) {
		v.Errorf("a killed node said goodbye: %s", got)
	}

	v.control("nodes/n2/kill", `"id":"n2","running":false`)
	v.await("/v1/node", `"id":"n3"`)
	v.await("/v1/cluster", `"leader":""`)
	v.control("clients/web-2/drain", `"draining"`) // takes effect when there is a quorum again
	v.control("nodes/n3/kill", `"id":"n3","running":false`)
	v.await("/", "502 all nodes of the demo are killed")

	v.control("nodes/n1/revive", `"id":"n1","running":true`)
	v.control("nodes/n3/revive", `"id":"n3","running":true`)
	v.control("clients/web-9/revive", `"id":"web-9","service":"web","state":"running"`)
	v.await("/v1/leases/web-2", `"state":"draining"`)
	v.await("/v1/leases/web-9?consistency=linearizable", `"state":"alive"`)
	v.await("/v1/mailboxes/sensor-2", `"pending":3`)
}

// startDemo runs a demo until the test ends, and returns its address when it is ready.
func startDemo(t *testing.T, alerts *alertLog) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ready, done := make(chan struct{}), make(chan struct{})
	cfg := demo.Config{
		Listener: listener, DataDir: t.TempDir(), Version: "test",
		Logger: slog.New(slog.DiscardHandler), OnReady: func() { close(ready) }, OnAlert: alerts.add,
	}
	go func() {
		defer close(done)
		if err := demo.Run(t.Context(), cfg); err != nil {
			t.Error(err)
		}
	}()
	t.Cleanup(func() { <-done })
	select {
	case <-ready:
	case <-done:
		t.FailNow()
	}
	return listener.Addr().String()
}

func (v visitor) check(err error) {
	v.Helper()
	if err != nil {
		v.Fatal(err)
	}
}

// send returns the status, a space and the body of the answer.
func (v visitor) send(method, path, host, origin string) string {
	v.Helper()
	ctx, cancel := context.WithTimeout(v.Context(), patience)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, "http://"+v.addr+path, nil)
	v.check(err)
	r.Host = host
	if origin != "" {
		r.Header.Set("Origin", origin)
	}
	answer, err := http.DefaultClient.Do(r)
	v.check(err)
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	v.check(err)
	return fmt.Sprintf("%d %s", answer.StatusCode, body)
}

// control presses a button as the page does, and checks the answer.
func (v visitor) control(path, want string) {
	v.Helper()
	if got := v.send("POST", "/demo/"+path, "", "http://"+v.addr); !strings.Contains(got, want) {
		v.Fatalf("%s: got %s, want %s", path, got, want)
	}
}

// await reads a path until its answer contains want, and returns that answer.
func (v visitor) await(path, want string) (got string) {
	v.Helper()
	testenv.Poller{Interval: 50 * time.Millisecond}.Retry(v, patience, func() error {
		if got = v.send("GET", path, "", ""); !strings.Contains(got, want) {
			return fmt.Errorf("%s: got %s, want %s", path, got, want)
		}
		return nil
	})
	return got
}

func (v visitor) decode(path string, out any) {
	v.Helper()
	v.check(json.Unmarshal([]byte(strings.TrimPrefix(v.await(path, "200 {"), "200 ")), out))
}
