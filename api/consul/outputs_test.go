package consul

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

const notePass = passWeb + "?note="

// addServer returns another running server of the same cluster.
func (n *testNode) addServer() *testNode {
	s, err := New(Config{Node: n, Access: n})
	if err != nil {
		n.t.Fatal(err)
	}
	go s.Run(n.t.Context())
	return &testNode{Server: s, t: n.t}
}

func (n *testNode) wantOutput(after time.Duration, output string) {
	n.t.Helper()
	time.Sleep(after + 2*upkeepEvery)
	synctest.Wait()
	n.want("GET health/checks/web", 200, `"Output":"`+output+`"`)
}

func TestOutputAloneIsDeferred(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.want(registerWeb, 200)
		n.want(notePass+"first", 200)
		n.want(`PUT agent/check/register {"Name":"alone","TTL":"1h","Status":"passing"}`, 200)
		before := n.revision()
		n.want("PUT agent/check/pass/alone?note=by-itself", 200)
		n.want("GET agent/checks", 200, "by-itself")
		for i := range 10 {
			n.want(fmt.Sprint(notePass, i), 200)
			for _, path := range []string{"checks", "health/service/id/a", "health/service/name/web"} {
				n.want("GET agent/"+path, 200, fmt.Sprintf(`"Output":"%d"`, i))
			}
			time.Sleep(10 * time.Second)
		}
		n.want(registerWeb, 200)
		if n.wantOutput(0, "first"); n.revision() != before {
			n.t.Errorf("%d events", n.revision()-before)
		}
		n.wantOutput(outputEvery-100*time.Second, "9")

		n.want(notePass+"next", 200)
		n.wantOutput(0, "9")
		n.want("PUT agent/check/warn/service:a?note=slow", 200)
		n.wantOutput(0, "slow")
		n.wantOutput(3*outputEvery, "slow")
		if _, found, _ := n.outputs.find(checkRef{"service/a", "service:a"}); found {
			n.t.Error("an output is left in memory")
		}
	})
}

func TestLatestOutputWinsAcrossServers(t *testing.T) {
	runNode(t, func(n *testNode) {
		other := n.addServer()
		n.want(registerWeb, 200)
		n.want(notePass+"first", 200)
		other.want(notePass+"1", 200)
		time.Sleep(time.Minute)
		n.want(notePass+"2", 200)
		other.want(notePass+"3", 200)
		n.wantOutput(3*outputEvery, "3")

		n.want(notePass+"4", 200)
		other.want(notePass+"3", 200)
		n.wantOutput(outputEvery, "3")
		n.want(notePass+"5", 200) // this server has waited long enough
		n.wantOutput(0, "5")

		other.want(notePass+"last", 200)
		n.apply(&registry.Evict{NS: wire.DefaultNS, ID: "a"})
		n.wantOutput(0, "TTL expired (last output before timeout follows): last")
	})
}

func TestOutputIsStoredWhenMemoryIsFull(t *testing.T) {
	runNode(t, func(n *testNode) {
		n.want(registerWeb, 200)
		n.want(passWeb, 200)
		big := strings.Repeat("x", 1<<20)
		for i := range maxDeferredBytes / len(big) {
			n.outputs.put(checkRef{key: fmt.Sprint(i)}, deferredOutput{output: big, due: time.Now().Add(outputEvery)})
		}
		n.want(notePass+"now", 200)
		n.wantOutput(0, "now")
	})
}

func TestANewCheckHasNoDeferredOutput(t *testing.T) {
	for _, removal := range []string{"service/deregister/a", "check/deregister/service:a"} {
		runNode(t, func(n *testNode) {
			const register = `PUT agent/service/register {"ID":"a","Name":"web","Check":{"TTL":"1h","Status":"passing"}}`
			n.want(register, 200)
			n.want(notePass+"old", 200)
			n.want("PUT agent/"+removal, 200)
			n.want(register, 200)
			n.want("GET agent/checks", 200, `"Output":""`)
		})
	}
}

func TestConcurrentReportsLeaveTheirLastOutputs(t *testing.T) {
	runNode(t, func(n *testNode) {
		var clients sync.WaitGroup
		for _, id := range []string{"a", "b", "c"} {
			n.want(register+`{"Name":"`+id+`","Check":{"TTL":"1h","Status":"passing"}}`, 200)
			clients.Go(func() {
				for _, note := range []string{"first", "second", "last"} {
					n.want("PUT agent/check/pass/service:"+id+"?note="+note+id, 200)
					n.want("GET agent/checks", 200, note+id)
				}
			})
		}
		clients.Wait()
		<-time.After(outputEvery + 2*upkeepEvery)
		n.want("GET health/state/passing", 200, "lasta", "lastb", "lastc")
	})
}
