package node

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/membership"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/raftstore"
)

// actionKind is a part of an operator's routine.
type actionKind struct {
	name    string
	do      func(*action)
	removes bool // it takes a node out of the cluster
}

var actionKinds = []actionKind{
	{name: "restart", do: (*action).restart},
	{name: "restart with a slow client", do: (*action).restartSlowly},
	{name: "transfer", do: func(a *action) { a.request("POST", wire.PathTransfer+"?to="+a.subject, nil) }},
	{name: "transfer to the fault's node", do: (*action).transferToTarget},
	{name: "addition", do: (*action).add},
	{name: "removal", do: (*action).remove, removes: true},
	{name: "backup", do: (*action).backUp},
	{name: "compaction", do: (*action).compact},
	{name: "reload", do: (*action).reload},
}

// action is a coroutine that runs while the fault sleeps, so both can use the cluster without a
// lock. The fault may end or restart any node whenever the action waits.
type action struct {
	*routine
	rnd     *rand.Rand
	subject string // the node that it is about
	via     string // the host that gets its requests
	delay   time.Duration
	yield   func(struct{}) bool
	finish  func() // if set, restores the cluster's shape after the fault
}

func (a *action) until(done func() bool) {
	for began := time.Now(); !done() && a.yield(struct{}{}); {
		if time.Since(began) > time.Minute {
			a.t.Fatal("the operator's action does not end")
		}
	}
}

func (a *action) sleep(d time.Duration) {
	began := time.Now()
	a.until(func() bool { return time.Since(began) >= d })
}

// call runs a function that blocks, and lets the fault continue meanwhile.
func (a *action) call(f func()) {
	var done atomic.Bool
	go func() { f(); done.Store(true) }()
	a.until(done.Load)
}

// request reports whether the request succeeded, which it need not during a fault.
func (a *action) request(method, path string, body any) (got answer, ok bool) {
	var err error
	a.call(func() { got, err = a.sendRequestTo(a.via, method, path, body) })
	return got, err == nil && got.status/100 == 2
}

// restart leaves the stopped node in the cluster's list, where the fault expects it.
func (a *action) restart() {
	r := a.nodes[a.subject]
	if r == nil {
		return
	}
	r.stop()
	a.until(func() bool { return len(r.done) > 0 || a.nodes[r.name] != r })
	a.sleep(time.Duration(a.rnd.IntN(4000)) * time.Millisecond)
	a.until(func() bool { return r.tick.shut == nil }) // a paused machine starts no process
	if a.nodes[r.name] == r {
		r.stopAndCheck(a.t)
		a.start(r.name)
	}
}

// restartSlowly prolongs the stop with a client that sends requests and reads no response.
func (a *action) restartSlowly() {
	const renewal = "POST /v1/leases/slow/heartbeat HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\nContent-Length: 19\r\n\r\n" + `{"epoch":1,"seq":1}`
	if r := a.nodes[a.subject]; r != nil {
		go func() {
			if conn, err := a.peers.Host("10.0.9.8").Dial(a.t.Context(), r.host+":7700"); err == nil {
				time.AfterFunc(time.Minute, func() { conn.Close() })
				fmt.Fprint(conn, strings.Repeat(fmt.Sprintf(renewal, r.host), 3), strings.Repeat("GET /v1/alive HTTP/1.1\r\nHost: "+r.host+"\r\n\r\n", 200))
			}
		}()
	}
	a.sleep(100 * time.Millisecond)
	a.restart()
}

// transferToTarget keeps the clients on the followers meanwhile. Requests that queue on the leader
// itself suspend expiry, which would hide a leader that refuses the forwarded ones.
func (a *action) transferToTarget() {
	for _, name := range a.nodeNames() {
		if r := a.nodes[name]; r.store.IsLeader() && a.voters > 1 {
			a.peers.Cut(clientHost, r.host)
			a.sleep(50 * time.Millisecond)
			a.call(func() { _ = r.members.Transfer(r.ctx, a.faults.target) })
			a.peers.Heal(clientHost, r.host)
			return
		}
	}
}

func (a *action) upgrade() {
	a.installLatest(a.subject)
	a.restart()
}

func (a *action) add() {
	name := testNodeID(a.size() + 1)
	a.start(name)
	a.finish = func() {
		a.awaitHealed()
		a.completeRemoval(name)
	}
}

func (a *action) remove() {
	a.request("DELETE", wire.PathNodes+"/"+a.subject, nil)
	a.finish = func() {
		a.completeRemoval(a.subject)
		a.start(a.subject)
	}
}

// completeRemoval repeats a removal until it is confirmed, waits until the node has exited, and
// empties its disk.
func (a *action) completeRemoval(name string) {
	testenv.Eventually(a.t, time.Minute, "the removal of "+name, func() bool {
		got, _ := a.sendRequest(a.awaitLeader(), "DELETE", wire.PathNodes+"/"+name, nil)
		return got.status == http.StatusOK || got.status == http.StatusNotFound
	})
	r := a.nodes[name]
	testenv.Eventually(a.t, 2*time.Minute, name+" to exit after its removal", func() bool { return len(r.done) > 0 })
	if err := <-r.done; !errors.Is(err, membership.ErrRemoved) {
		a.t.Errorf("%s was removed, and exited with: %v", name, err)
	}
	delete(a.nodes, name)
	a.must(os.Rename(a.dataDir(name), a.t.TempDir()+"/removed"))
}

func (a *action) backUp() {
	if got, ok := a.request("GET", wire.PathSnapshot, nil); ok {
		_, err := raftstore.CheckBackup(bytes.NewReader(got.body), int64(len(got.body)))
		a.must(err)
	}
}

// compact sends mail that soon expires. On a small disk, its free pages are worth a compaction.
func (a *action) compact() {
	if r := a.nodes[a.subject]; r != nil {
		r.diskSize.Store(64 << 20)
	}
	bulky := wire.NewMessage{Body: fmt.Appendf(nil, "%q", strings.Repeat("x", 60<<10)), TTLMS: 2000}
	for range 30 {
		if _, ok := a.request("POST", "/v1/mailboxes/bulk/messages", bulky); !ok {
			return
		}
	}
}

func (a *action) reload() {
	if r := a.nodes[a.subject]; r != nil {
		r.SetRates(api.Rates{Requests: float64(1000 + a.rnd.IntN(1000)), Unfinished: 100 + a.rnd.IntN(100)})
	}
}
