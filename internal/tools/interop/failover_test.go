package interop

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestClientsFollowAServiceThroughAFailover runs each client twice: at a follower, and at the
// leader, which is killed and started again. With -v it prints the time until each client knows.
func TestClientsFollowAServiceThroughAFailover(t *testing.T) {
	testenv.NeedPrograms(t, "traefik")
	runGo(t, "install", consulTemplate)
	t.Run("open", func(t *testing.T) { followService(t, false) })
	t.Run("secured", func(t *testing.T) { followService(t, true) })
}

func followService(t *testing.T, secured bool) {
	const shortTTL = 2 * time.Second
	c := startCluster(t, layout{size: 3, secured: secured, sharedNode: true})
	leader, follower := c.nodes[0], c.nodes[1]
	atLeader, atFollower := c.startClients(leader), c.startClients(follower)
	all := slices.Concat(atFollower, atLeader)
	web := &service{cluster: c, node: follower, epochs: map[string]uint64{}}

	web.expect("the registry is empty", time.Now(), all)
	web.expect("the first instance appears", web.register("a", 8001, time.Hour), all, 8001)
	web.expect("a second appears", web.register("b", 8002, time.Hour), all, 8001, 8002)
	web.expect("it changes its port", web.patch("b", `"port":8003`), all, 8001, 8003)

	c.makeLeader(leader)
	leader.Kill()
	web.expect("the leader is killed, and a third appears", web.register("c", 8004, time.Hour), atFollower, 8001, 8003, 8004)
	web.expect("the second drains", web.patch("b", `"state":"draining"`), atFollower, 8001, 8004)
	c.call(follower, "DELETE", fmt.Sprint("/v1/leases/b?epoch=", web.epochs["b"]), "", nil)
	// A takeover with a short TTL is the last that the cluster hears of an instance.
	web.expect("the third expires", web.register("c", 8004, shortTTL).Add(shortTTL), atFollower, 8001)

	check(t, leader.Start())
	web.expect("the killed node starts again", time.Now(), atLeader, 8001)
	web.expect("the last instance drains", web.patch("a", `"state":"draining"`), all)
	web.expect("it registers again", web.register("a", 8005, time.Hour), all, 8005)
	web.expect("the last instance expires", web.register("a", 8005, shortTTL).Add(shortTTL), all)

	// Traefik drops a whole answer if it cannot decode or look up one name.
	for i, name := range []string{"a.b", "123", "true", "null", "-", "_", ".", "..", "Api", "api"} {
		c.call(follower, "PUT", fmt.Sprint("/v1/leases/odd", i), fmt.Sprintf(
			`{"service":%q,"address":"::1","port":8000,"tags":["traefik.enable=true"],"ttl_ms":3600000}`, name), nil)
	}
	web.expect("an instance appears beside services with odd names", web.register("d", 8006, time.Hour), all, 8006)

	for _, client := range all {
		web.checkHistory(client)
	}
}

// service changes the instances of web through one node. Nobody connects to their addresses.
type service struct {
	*cluster
	node   *node
	epochs map[string]uint64
	states []string // the servers that web has had, oldest first
}

// register returns the time of its first attempt.
func (s *service) register(id string, port int, ttl time.Duration) time.Time {
	began := time.Now()
	var grant struct{ Epoch uint64 }
	s.call(s.node, "PUT", "/v1/leases/"+id, fmt.Sprintf(
		`{"service":"web","address":"127.0.0.1","port":%d,"tags":["traefik.enable=true"],"ttl_ms":%d}`, port, ttl.Milliseconds()), &grant)
	s.epochs[id] = grant.Epoch
	return began
}

// patch returns the time of its first attempt.
func (s *service) patch(id, member string) time.Time {
	began := time.Now()
	s.call(s.node, "PATCH", "/v1/leases/"+id, fmt.Sprintf(`{"epoch":%d,%s}`, s.epochs[id], member), nil)
	return began
}

// expect waits until the clients have the servers with these ports, and logs how long after the
// change each had them.
func (s *service) expect(change string, changed time.Time, clients []*client, ports ...int) {
	s.t.Helper()
	var servers []string
	for _, port := range ports {
		servers = append(servers, fmt.Sprint("127.0.0.1:", port))
	}
	state := strings.Join(servers, " ")
	s.states = append(s.states, state)
	s.t.Log(change)
	for _, client := range clients {
		known := client.waitForServers(s.t, state)
		s.t.Logf("%8d ms  %s", known.Sub(changed).Milliseconds(), client.name)
	}
}

// checkHistory fails if a client ever had servers that web did not have, or went back in time.
// So it fails if a node said "nobody" during the election or its restart.
func (s *service) checkHistory(client *client) {
	remaining := s.states
	for i, view := range client.history() {
		at := slices.Index(remaining, view.servers)
		if at < 0 {
			s.t.Errorf("%s: view %d is false or out of order\nits views: %v\nthe service: %q", client.name, i, client.history(), s.states)
			return
		}
		remaining = remaining[at+1:]
	}
}
