//go:build deploy && linux

package guides_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
)

// scheduler logs its epoch while it works, as the functions of testdata/app.* do.
const scheduler = "#!/bin/sh\nwhile echo working $ROLLCALL_EPOCH; do sleep 0.2; done"

var lockRecipes = map[string]func(*site){
	"command": func(s *site) {
		s.contend(strings.Replace(s.code("locks", "sh", "sleep 600"), "sleep 600", "./scheduler", 1), 76, "evicted")
	},
	"Go":         func(s *site) { s.contend(s.program("locks", "go", "Lead"), 0, "no longer the leader") },
	"Python":     func(s *site) { s.contend(s.program("locks", "python", "lock"), 1, "LockLostError") },
	"JavaScript": func(s *site) { s.contend(s.program("locks", "js", "lead"), 1, "lock_lost") },
	"HTTP":       func(s *site) { s.contend(s.httpRecipe(s.urls[0], "0.5"), 0, "error: 410") },
	"duplicate":  stopAtDuplicate,
	"silence":    stopAtSilence,
	"hung-step":  killHungStep,
	"try":        refuseSecondRun,
	"hung":       replaceHungLeader,
	"SIGTERM":    releaseAtSIGTERM,
	"advice":     adviseOnTLS,
	"request":    failUnderLock,
	"killed":     killUnderRequestLocks,
	"dead":       removeDeadHolder,
}

// awaitLock waits until a jq expression is true of the lock "scheduler", and returns its value.
func (s *site) awaitLock(expression string) string {
	s.Helper()
	return s.await(s.curl("/v1/locks/scheduler") + " | jq -er '" + expression + "'")
}

// awaitTurns waits until n holders have worked, and returns their epochs. No turn may reach into the next.
func (s *site) awaitTurns(n int) []string {
	s.Helper()
	epochs := strings.Fields(s.await(fmt.Sprintf(`grep -oP 'working \K\d+' log | uniq | tee turns; test $(wc -l <turns) -ge %d`, n)))
	if len(epochs) != n {
		s.Fatalf("want %d turns, got %v", n, epochs)
	}
	return epochs
}

// evictHolder runs the guide's command as an operator, and returns the command that frees the slot.
func (s *site) evictHolder() (leave string) {
	holder := s.awaitLock(`.holders[0] | values | "ID=\(.id) EPOCH=\(.epoch);"`)
	s.await(holder + `rollcall locks scheduler -o wide | grep "$ID" | grep "$EPOCH"`)
	evict, leave, _ := strings.Cut(s.code("locks", "sh", "evict"), "\n")
	s.run(holder + "ROLLCALL_TOKEN=" + s.createToken("rollcall token create --role operator") + " " + evict)
	return holder + leave
}

// contend runs a command twice, and evicts the first, which must exit with a code and a message.
func (s *site) contend(command string, code int, message string) {
	first := s.start(command)
	s.awaitLock(".holders[0].epoch == " + s.awaitTurns(1)[0])
	s.start(command)
	s.awaitLock(".waiting == 1")
	s.awaitTurns(1)
	s.evictHolder()
	if got := s.awaitExit(first); got != code {
		s.Errorf("exit code %d, want %d", got, code)
	}
	s.run("grep '" + message + "' log")
	s.fence(s.awaitTurns(2))
}

// fence lets two holders write with the guide's SQL. Only the first one's late writes are refused.
func (s *site) fence(epochs []string) {
	s.write("table.sql", s.code("locks", "sql", "CREATE TABLE"))
	s.write("fence.sql", s.code("locks", "sql", "INSERT"))

	script, err := os.ReadFile("testdata/fence.py")
	check(s.T, err)
	s.write("fence.py", string(script))
	s.run(python + " fence.py " + strings.Join(epochs, " "))
}

func releaseAtSIGTERM(s *site) {
	for i, language := range []string{"python", "js"} {
		program := s.program("locks", language, "SIGTERM")
		holder := s.start(program)
		s.awaitTurns(i + 1)
		waiter := s.start(program)
		s.awaitLock(".waiting == 1")
		if w, h := waiter.Stop(timeout), holder.Stop(timeout); w != 0 || h != 0 {
			s.Errorf("%s: the waiter exits with %d and the holder with %d, want 0", language, w, h)
		}
		s.await(s.curl("/v1/events") + fmt.Sprintf(` | jq -e '[.events[] | select(.type == "left" and (.certificate.failed | not))] | length == %d'`, 2*(i+1)))
	}
}

func failUnderLock(s *site) {
	if s.admin != "" {
		s.run(`(! rollcall lock orders/42 -- true) 2>&1 | grep -F -e "--id 'orders_*'"`)
	}
	s.token = s.createToken("rollcall token create --role service --id 'orders_*'")
	s.awaitEverywhere("rollcall locks")
	s.run("(! " + s.program("locks", "python", "per_request") + ") 2>&1 | grep declined")
	s.await(s.curl("/v1/events") + ` | jq -e '.events[] | select(.type == "left") | .certificate.failed | not'`)
}

// killUnderRequestLocks kills the recipe in each language, and the command. All run on one host.
func killUnderRequestLocks(s *site) {
	s.token = s.createToken("rollcall token create --role service --id 'orders_*'")
	s.awaitEverywhere("rollcall locks")
	s.write("slow", "")
	programs := []string{
		s.program("locks", "python", "per_request"), s.program("locks", "js", "perRequest"), s.program("locks", "go", "LockPerRequest"),
		"rollcall lock orders/3 --per-request -- sleep 600",
	}
	s.run("sed -i 's/wait=5/wait=60/; s/wait: 5000/wait: 60000/' main.py main.mjs") // a busy machine may need longer to connect

	var holders []*localcluster.Process
	for order, program := range programs {
		holders = append(holders, s.start(fmt.Sprintf("env ORDER=%d %s", order, program)))
	}
	s.await(s.curl("/v1/locks") + " | jq -e '.locks | length == 4'")

	for _, holder := range holders {
		holder.Kill()
	}
	s.token = s.admin
	shape := regexp.MustCompile(`web-1`).ReplaceAllString(strings.TrimSpace(s.code("locks", "text", "abandoned")), ".+")
	shape = strings.NewReplacer("60", "4", "42", "[0-3]").Replace(shape)
	s.await(s.curl("/v1/incidents") + ` | jq -e '.incidents | length == 1 and .[0].severity == "warning" and (.[0].summary | test("` + shape + `"))'`)
	if metrics := s.run(strings.Replace(s.curl("/metrics"), "--url-query ns="+s.ns, "", 1)); strings.Contains(metrics, `lock="orders_`) {
		s.Error("a per-request lock has metrics")
	}
}

// adviseOnTLS uses connect, which ignores the token's pin.
func adviseOnTLS(s *site) {
	if s.admin == "" {
		return
	}
	program := s.program("locks", "js", "lead")
	s.write("main.mjs", `import { connect } from '@rollcall/client';
import WebSocket from 'ws';
await connect(process.env.ROLLCALL_ADDR, { WebSocket, token: process.env.ROLLCALL_TOKEN, onRetry: (error) => console.warn(error.message) });`)
	for env, advice := range map[string]string{
		"ROLLCALL_ADDR=${ROLLCALL_ADDR//https/http}": "needs https://",
		"-u NODE_EXTRA_CA_CERTS":                     "set NODE_EXTRA_CA_CERTS",
	} {
		p := s.start("env " + env + " " + program)
		s.await("grep '^ws.*" + advice + "' log") // a line of onRetry, not the final error
		p.Stop(timeout)
	}
}

func refuseSecondRun(s *site) {
	s.write("report", "#!/bin/sh\necho working $ROLLCALL_EPOCH")
	report := s.code("locks", "sh", "--min-hold")
	s.start(report)
	s.awaitTurns(1)
	if out := s.run(report + " 2>&1 || echo $?"); out != "75" {
		s.Errorf("want exit code 75 and no output, got %q", out)
	}

	migrate := s.program("locks", "go", "TryAcquire")
	s.start(migrate)
	s.awaitTurns(2)
	s.run("(! " + migrate + ") 2>&1 | grep 'held'")
}

func TestGuidesCronLineRunsOnceWhileTheNodeRestarts(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.write("report", "#!/bin/sh\necho working $ROLLCALL_EPOCH")
	node := s.cluster.Nodes[0]
	node.Stop(timeout)
	for range 3 {
		s.start("sh -c '" + s.code("locks", "sh", "--min-hold") + " & trap \"kill $!\" TERM; wait $!; echo exit $?'")
	}
	time.Sleep(3 * time.Second) // the outage
	check(t, node.Start())
	s.await("test $(grep -c 'exit 75' log) = 2")
	s.awaitTurns(1)
	s.run("! grep rollcall: log") // cron would mail it

	// The minimum hold outlasts an outage that reaches into the holder's stop margin.
	seq := s.run(s.curl("/v1/locks/scheduler:report") + " | jq .holders[0].seq")
	node.Kill()
	time.Sleep(8 * time.Second)
	check(t, node.Start())
	s.await(s.curl("/v1/locks/scheduler:report") + " | jq -e '.holders[0].seq > 1 + " + seq + "'")
}

func replaceHungLeader(s *site) {
	var checks atomic.Int32
	health := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if checks.Add(1) > 1 {
			<-r.Context().Done()
		}
	}))
	s.Cleanup(health.Close)
	leader := s.start(strings.Replace(s.code("locks", "sh", "--check"), "http://127.0.0.1:8080", health.URL, 1))
	s.awaitTurns(1)
	s.start("rollcall lock scheduler -- ./scheduler")
	if code := s.awaitExit(leader); code != 76 {
		s.Errorf("exit code %d, want 76", code)
	}
	s.awaitTurns(2)
}

func findLeader(s *site) {
	dig, address, _ := strings.Cut(strings.TrimPrefix(s.code("locks", "console", "dig"), "$ "), "\n")
	awaitAddress := func(want string) { s.await(fmt.Sprintf(`test "$(%s)" = %q`, dig, want)) }
	command := s.code("locks", "sh", "--parent")
	first := s.start(command)
	s.awaitTurns(1)
	second := s.start(strings.Replace(command, address, "10.0.0.6", 1))
	s.awaitLock(".waiting == 1")
	awaitAddress(address)
	first.Stop(timeout)
	awaitAddress("10.0.0.6")
	second.Stop(timeout)
	awaitAddress("")

	s.start(s.program("locks", "go", "WatchLock"))
	s.start("rollcall lock scheduler --address 10.0.0.7:80 -- ./scheduler")
	s.await("grep 'leads at 10.0.0.7:80, and 0 wait' log")
}

func removeDeadHolder(s *site) {
	s.run(s.curl("/v1/leases/scheduler:dead") + ` -X PUT -H 'Content-Type: application/json' -d '{"lock":"scheduler","ttl_ms":3600000}'`)
	s.start("rollcall lock scheduler -- ./scheduler")
	leave := s.evictHolder()
	s.awaitLock(".waiting == 1 and (.blocked | length) == 1")
	s.run(leave)
	s.awaitTurns(1)
}
