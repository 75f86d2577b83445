package query

import (
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

func TestLocksSayWhatTheyLeaveOut(t *testing.T) {
	clitest.StartFake(t, map[string]string{
		"GET /v1/locks": `{"locks":[{"name":"pool","holders":["a","b","c","d","e"],"waiting":3,"blocked":1}]}`,
		"GET /v1/locks/pool": `{"name":"pool","waiting":3,"blocked":[{"id":"x","epoch":1,"ends_in_ms":2500}],
			"holders":[{"id":"a","epoch":2,"address":"h","port":80,"meta":{"z":"1","a":"2"},"ttl_ms":10000,"granted_at":"2026-11-22T10:00:00.000Z"}],
			"waiters":[{"id":"w","epoch":3,"ttl_ms":60000,"granted_at":"2026-11-22T10:00:01.000Z"}]}`,
	})
	list, _ := rollcall.Run(t, exit.Done, "locks")
	one, _ := rollcall.Run(t, exit.Done, "locks", "pool", "-o", "wide")
	clitest.CheckLines(t, []string{list + one}, `LOCK  WAITING  BLOCKED  HOLDERS
pool  3        1        a,b,c and 2 more
ID  STATE             EPOCH  ADDRESS  TTL  QUEUED (UTC)              META
a   holding           2      h:80     10s  2026-11-22 10:00:00.000Z  a=2,z=1
x   blocked for 2.5s  1      -        -    -                         -
w   waiting           3      -        1m   2026-11-22 10:00:01.000Z  -
and 2 more waiters
`)
}
