//go:build e2e

package e2e_test

import (
	"regexp"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// awaitWarning waits until one of the nodes has logged a warning that matches the pattern.
func (c cluster) awaitWarning(t *testing.T, pattern string) {
	t.Helper()
	warning := regexp.MustCompile(`WARN.*` + pattern)
	eventually(t, 30*time.Second, c[0].id+" or a node beside it warns: "+pattern, func() bool {
		for _, p := range c {
			if warning.MatchString(p.log()) {
				return true
			}
		}
		return false
	})
}

// TestNodesWithoutTheSecretAreRefused restarts a voter with another secret, with none, and
// with the data of another cluster. The others know its addresses, so both the peer port
// and gossip are tried. It gets no entry and commits none, and both sides say why.
func TestNodesWithoutTheSecretAreRefused(t *testing.T) {
	t.Parallel()
	ours, theirs := newSecret(t), newSecret(t)
	c := startSecured(t, 3, ours)
	c.voters(t, 3)
	p := c.others(c.leader(t))[0]
	outsider, rest := cluster{p}, c.others(p)
	f := launch(t, rest.endpoints(), 20, 10*time.Second, time.Second)
	p.kill()
	if _, a := registerAt(rest.endpoints(), "inside", wire.Registration{TTLMS: 600_000}); !a.ok() {
		t.Fatalf("register: %s", a)
	}
	startWith := func(s secretFile) {
		outsider.useSecret(t, s)
		p.env = []string{"ROLLCALL_SECRET_FILE=" + s.path}
		p.start()
	}
	checkApartAndKill := func(what string) {
		if _, a := registerOnce(p.endpoint(), "outside", nil, wire.Registration{TTLMS: 600_000}, patience); !a.ok() && a.status != 503 {
			t.Errorf("a write at a node %s: %s", what, a)
		}
		if a := insist("GET", rest[0].endpoint(), wire.PathLeases+"/outside?consistency=linearizable", nil, nil); a.status != 404 {
			t.Errorf("a node %s has written to the cluster: %s", what, a)
		}
		if a := ask("GET", p.endpoint(), wire.PathLeases+"/inside", nil, nil, patience); a.status != 404 && a.status != 503 {
			t.Errorf("a node %s has read from the cluster: %s", what, a)
		}
		p.kill()
	}

	startWith(theirs)
	for _, side := range []cluster{outsider, rest} {
		side.awaitWarning(t, "a peer has another secret")
		side.awaitWarning(t, "gossip.*has another secret")
	}
	checkApartAndKill("with another secret")

	p.token, p.env = "", []string{"ROLLCALL_ALLOW_NO_SECRET=true"}
	p.start()
	outsider.awaitWarning(t, "a peer .*this node has no secret")
	outsider.awaitWarning(t, "gossip.*this node has no secret")
	rest.awaitWarning(t, "a peer has no secret")
	rest.awaitWarning(t, "gossip.*has no secret")
	checkApartAndKill("in plain text")

	// The same CA signs this node's certificate, which names another cluster.
	foreign := newProcess(t, p.id, "--secret-file", ours.path, "--bootstrap-expect", "1") // an implicit one would be fenced
	cluster{foreign}.useSecret(t, ours)
	foreign.start()
	cluster{foreign}.awaitReady(t, patience)
	foreign.stop()
	ownDir := p.dir
	p.dir = foreign.dir
	startWith(ours)
	outsider.awaitWarning(t, "a peer belongs to another cluster")
	rest.awaitWarning(t, "a peer belongs to another cluster")
	checkApartAndKill("of another cluster")

	p.dir = ownDir
	startWith(ours)
	eventually(t, time.Minute, "with its data and the secret, the voter catches up", func() bool {
		return get(p.endpoint(), wire.PathLeases+"/inside", nil).ok()
	})
	f.checkAlive(t)
}

// TestForeignAndPlainClientsAreRefused checks what the client is told, and what the node logs.
func TestForeignAndPlainClientsAreRefused(t *testing.T) {
	t.Parallel()
	theirs := newSecret(t)
	c := startSecured(t, 1, newSecret(t))
	p := c[0]

	_, a := registerOnce("http://"+p.http, "web-1", bearer(p.token), wire.Registration{}, patience)
	if a.status != 400 || a.problem.Reason != wire.ReasonPlainText {
		t.Errorf("the right token in plain text: %s, reason %q", a, a.problem.Reason)
	}
	c.checkFails(t, "ROLLCALL_ADDR=http://"+p.http, "https", "register", "web-1")
	c.awaitWarning(t, "plain")

	c.checkFails(t, "ROLLCALL_TOKEN="+theirs.adminToken, "another cluster", "register", "web-1")
	c.awaitWarning(t, "certificate")

	if _, a = register(p.endpoint(), "web-2", wire.Registration{}); !a.ok() {
		t.Errorf("the right token by https: %s", a)
	}
	if _, a = registerOnce(p.endpoint(), "web-1", bearer(theirs.adminToken), wire.Registration{}, patience); a.problem.Reason != wire.ReasonUnknownToken {
		t.Errorf("the token of another cluster: %s, reason %q", a, a.problem.Reason)
	}
	eventually(t, patience, "the audit log has the refusal", func() bool {
		return regexp.MustCompile(`audit.*` + wire.ReasonUnknownToken).MatchString(p.log())
	})
	if a := insist("GET", p.endpoint(), wire.PathLeases+"/web-1", nil, nil); a.status != 404 {
		t.Errorf("a refused client has registered: %s", a)
	}
}

// TestReplayedHeartbeatKeepsNoLeaseAlive repeats a heartbeat with its token, as a proxy that
// ends TLS could. The answers say that it is a duplicate, and the lease expires under them.
func TestReplayedHeartbeatKeepsNoLeaseAlive(t *testing.T) {
	t.Parallel()
	at := startSecured(t, 1, newSecret(t))[0].endpoint()
	g, a := register(at, "web-1", wire.Registration{TTLMS: 5_000})
	if !a.ok() {
		t.Fatalf("register: %s", a)
	}
	if _, a := renew(at, "web-1", g.Epoch, 2); !a.ok() {
		t.Fatalf("heartbeat: %s", a)
	}
	if _, a := renew(at, "web-1", g.Epoch, 1); a.problem.Code != wire.CodeStaleSequence {
		t.Errorf("an older heartbeat: %s", a)
	}
	eventually(t, time.Minute, "the lease ends", func() bool {
		var renewed wire.Renewed
		if renewed, a = renew(at, "web-1", g.Epoch, 2); a.ok() && !renewed.Duplicate {
			t.Fatalf("a replay counts as a renewal: %+v", renewed)
		}
		return !a.ok()
	})
	if end := a.problem.Certificate; end == nil || end.Cause != "expired" || end.LastSeq != 2 {
		t.Errorf("the last replay: %s %+v", a, end)
	}
}
