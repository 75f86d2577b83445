package node

import (
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/internal/node/config"
)

// postbox is the receivers of a cluster. It tells them apart by their hosts.
type postbox struct {
	*cluster
	specs []receivers.Spec

	mu     sync.Mutex
	status map[string]int // 0 accepts, and -1 never responds
	posts  map[string][]string
}

// newPostbox takes formats, which are also the hosts of their receivers.
func newPostbox(c *cluster, formats ...string) *postbox {
	p := &postbox{cluster: c, status: map[string]int{}, posts: map[string][]string{}}
	for _, format := range formats {
		p.specs = append(p.specs, receivers.Spec{{format, "http://" + format + "/hush"}})
	}
	return p
}

func (p *postbox) start(expect int, names ...string) {
	for _, name := range names {
		p.startNodeWith(name, "10.0.0."+name[1:], config.Config{BootstrapExpect: expect, Notify: p.specs}, options{notifyTransport: p})
	}
}

func (p *postbox) respond(host string, status int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.status[host] = status
}

func (p *postbox) RoundTrip(r *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(r.Body)
	p.mu.Lock()
	status := p.status[r.URL.Host]
	if status == 0 {
		status, p.posts[r.URL.Host] = http.StatusOK, append(p.posts[r.URL.Host], r.Header.Get("Title")+string(body))
	}
	p.mu.Unlock()
	if status < 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader("no_such_channel " + r.URL.Path))}, nil
}

func (p *postbox) take(host string) (posts []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	posts, p.posts[host] = p.posts[host], nil
	return posts
}

// expect lets time pass, and compares the titles that the webhook has got since the last call.
func (p *postbox) expect(d time.Duration, want ...string) {
	p.t.Helper()
	sleep(d)
	var titles []string
	for _, post := range p.take("webhook") {
		var m struct{ Title string }
		_ = json.Unmarshal([]byte(post), &m) // the comparison shows a failure
		titles = append(titles, strings.TrimPrefix(m.Title, "rollcall: "))
	}
	if !slices.Equal(titles, want) {
		p.t.Fatalf("got the messages %q, want %q", titles, want)
	}
}

func TestReceiversHearOfADeathAndItsOutageOnceDespiteFailovers(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := newPostbox(c, "webhook", "slack")
		p.respond("slack", -1)
		p.start(3, "n1", "n2", "n3")
		c.awaitReady()
		leader := c.awaitLeader()
		c.grantLease(leader, "web-1", time.Second)
		p.expect(2500 * time.Millisecond) // the incident is committed, and its message waits for more news
		c.killNode(leader)
		p.expect(10*time.Second, "rollcall warning: web is down")
		p.start(3, leader.name)
		c.awaitReady()

		p.respond("slack", 0)
		for _, name := range []string{"n1", "n2", "n3"} { // a rolling restart
			c.nodes[name].stopAndCheck(c.t)
			sleep(10 * time.Second)
			p.start(3, name)
			c.awaitReady()
		}
		p.expect(35*time.Second, "rollcall critical: web is down")
		if posts := p.take("slack"); len(posts) != 2 || !strings.Contains(posts[0], ":7700/#/service/web") || !strings.Contains(posts[1], "critical: web is down") {
			c.t.Errorf("the slow receiver got %q", posts)
		}
	})
}

// A restore takes the steps back, and begins no new term.
func TestReceiversHearOfADeathAfterARestore(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := newPostbox(c, "webhook")
		p.start(1, "n1")
		c.awaitReady()
		n := c.nodes["n1"]
		p.expect(time.Second)
		backup := c.takeBackup(n)
		for _, id := range []string{"web-1", "web-2"} {
			c.grantLease(n, id, time.Second)
			p.expect(10*time.Second, "rollcall warning: web is down")
		}
		c.restoreBackup(n, "", backup)
		c.grantLease(n, "web-3", time.Second)
		p.expect(10*time.Second, "rollcall warning: web is down")

		// A state from before a restore can be committed just after it.
		ahead, _ := json.Marshal(map[string]any{"step": 1000, "settled": 1000, "saved_at": time.Now()})
		if _, err := n.commit(c.t.Context(), n.incidents.Stored().SetReceiver("webhook", ahead)); err != nil {
			c.t.Fatal(err)
		}
		c.restoreBackup(n, "", c.takeBackup(n))
		p.expect(10*time.Second, "rollcall warning: web is down")
		c.restoreBackup(n, "", c.takeBackup(n))
		c.grantLease(n, "web-4", time.Second)
		p.expect(10*time.Second, "rollcall warning: web is down")
	})
}

func TestReceiversHearOfLostVotersAndALostMajority(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := newPostbox(c, "webhook", "alertmanager")
		p.start(3, "n1")
		p.expect(40 * time.Second) // it waits for the bootstrap
		p.start(3, "n2", "n3")
		c.awaitReady()
		c.killNode(c.nodes["n3"])
		p.expect(40*time.Second, "rollcall critical: node n3 is unreachable")
		if err := c.awaitLeader().Transfer(c.t.Context(), ""); err != nil {
			c.t.Fatal(err)
		}
		p.expect(10 * time.Second)

		c.killNode(c.nodes["n1"])
		p.expect(20 * time.Second)
		p.take("alertmanager")
		p.expect(20*time.Second, "rollcall critical: n2 has lost the majority")
		posts := strings.Join(p.take("alertmanager"), "\n")
		if !strings.Contains(posts, "RollcallMajorityLost") || !strings.Contains(posts, "RollcallVoterLost") || !strings.Contains(posts, `"endsAt":"2000-01-01T06:`) {
			c.t.Errorf("Alertmanager got %s", posts)
		}
		p.start(3, "n1")
		p.expect(20*time.Second, "n2 has a majority again")
		if err := c.awaitLeader().RemoveNode(c.t.Context(), "n3"); err != nil {
			c.t.Fatal(err)
		}
		p.expect(10*time.Second, "node n3 is no longer expected")
	})
}

func TestPingsStopWhileAReceiverKeepsFailing(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := newPostbox(c, "webhook", "ping")
		p.respond("webhook", http.StatusNotFound)
		p.start(1, "n1")
		c.awaitReady()
		n := c.nodes["n1"]
		c.grantLease(n, "web-1", time.Second)
		p.expect(100 * time.Second)
		if pings, tasks := p.take("ping"), n.failing.List(); len(pings) != 1 || len(tasks) != 1 || tasks[0].Cause != "webhook responded with 404 Not Found: no_such_channel /***" {
			c.t.Errorf("%d pings, and the failing tasks %+v", len(pings), tasks)
		}
		p.respond("webhook", 0)
		p.expect(40*time.Second, "rollcall critical: web is down")
		if pings, tasks := p.take("ping"), n.failing.List(); len(pings) != 1 || len(tasks) != 0 {
			c.t.Errorf("%d pings, and the failing tasks %+v", len(pings), tasks)
		}
	})
}

func TestOthersHearOfABrokenReceiverOnceDespiteFailovers(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := newPostbox(c, "webhook", "slack", "ntfy")
		p.specs[2] = append(p.specs[2], [2]string{"severity", "critical"})
		p.respond("slack", http.StatusBadGateway)
		p.start(3, "n1", "n2", "n3")
		c.awaitReady()
		c.grantLease(c.awaitLeader(), "web-1", time.Second)
		p.expect(20*time.Second, "rollcall warning: web is down")
		p.expect(25*time.Second, "rollcall critical: web is down", "rollcall warning: receiver slack keeps failing")
		if posts := p.take("ntfy"); len(posts) != 1 || strings.Contains(posts[0], "slack") {
			c.t.Errorf("after a short failure, the phone got %q", posts)
		}
		p.expect(5*time.Minute, "rollcall critical: receiver slack keeps failing")
		if posts := p.take("ntfy"); len(posts) != 1 || !strings.Contains(posts[0], "receiver slack is failing: slack responded with 502") || strings.Contains(posts[0], "hush") {
			c.t.Errorf("the phone got %q", posts)
		}
		if err := c.awaitLeader().Transfer(c.t.Context(), ""); err != nil {
			c.t.Fatal(err)
		}
		p.expect(6 * time.Minute)

		p.respond("slack", 0)
		p.expect(70*time.Second, "receiver slack has stopped failing")
		if posts := p.take("slack"); len(posts) != 1 || strings.Contains(posts[0], "receiver") || len(p.take("ntfy")) != 1 {
			c.t.Errorf("the repaired receiver got %q", posts)
		}
	})
}

func TestAReceiverThatRefusesIsCriticalUntilItIsRemoved(t *testing.T) {
	for _, format := range []string{"slack", "ping"} {
		runInBubble(t, func(c *cluster) {
			p := newPostbox(c, "webhook", format)
			p.specs[0] = append(p.specs[0], [2]string{"severity", "critical"}, [2]string{"kind", "node"})
			p.respond(format, http.StatusNotFound)
			p.start(1, "n1")
			c.awaitReady()
			c.grantLease(c.nodes["n1"], "web-1", time.Second)
			p.expect(45*time.Second, "rollcall critical: receiver "+format+" keeps failing")
			if err := c.nodes["n1"].SetReceivers(p.specs[:1]); err != nil {
				c.t.Fatal(err)
			}
			p.expect(10*time.Second, "receiver "+format+" has stopped failing")
		})
	}
}

func TestOldStatesOfOtherReceiversAreDeleted(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		n := c.startNode(1, 1)
		c.awaitReady()
		for name, age := range map[string]time.Duration{"old": 25 * time.Hour, "recent": time.Hour} {
			state, _ := json.Marshal(map[string]any{"saved_at": time.Now().Add(-age)})
			if _, err := n.commit(c.t.Context(), n.incidents.Stored().SetReceiver(name, state)); err != nil {
				c.t.Fatal(err)
			}
		}
		sleep(10 * time.Second)
		if states := n.incidents.Stored().Receivers; len(states) != 1 || states["recent"] == nil {
			c.t.Errorf("%s", states)
		}
	})
}
