//go:build e2e

package e2e_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// lastWithoutDiskShare is the last release whose tombstones ignore the disk.
const lastWithoutDiskShare = "62386854"

// TestOldNodesForgetTheSameTombstones lets a leader on a small disk trim tombstones beside followers of
// an earlier release, and then rolls the leader back.
func TestOldNodesForgetTheSameTombstones(t *testing.T) {
	old, _ := oldBuild(t, lastWithoutDiskShare)
	t.Parallel()
	small := newDisk(t, 32) // first, so that it is unmounted after the nodes have stopped
	c := newCluster(t, 3, 3)
	upgraded := c[0]
	small.host(upgraded)
	for _, p := range c.others(upgraded) {
		p.binary = old
	}
	for _, p := range c {
		p.start()
	}
	c.awaitReady(t, 30*time.Second)
	c.awaitRules(t)
	client := chatClient(t, c)
	eventually(t, time.Minute, "the upgraded node leads", func() bool {
		return c.leader(t) == upgraded || client.TransferTo(t.Context(), upgraded.id) == nil
	})

	sent := chatInRoom(t, client)

	eventually(t, time.Minute, "all nodes have forgotten the same oldest messages", func() bool {
		want := firstKnown(t, upgraded, sent)
		differs := func(p *process) bool { return firstKnown(t, p, sent) != want }
		return want > 0 && want < len(sent) && !slices.ContainsFunc(c, differs)
	})
	throughout(t, 12*time.Second, "no node stops for its digest", func() bool { // a leader compares them every 10 s
		return !slices.ContainsFunc(c, (*process).hasEnded)
	})

	upgraded.stop()
	upgraded.binary = old
	upgraded.start()
	c.awaitReady(t, 30*time.Second)
	if got, want := firstKnown(t, upgraded, sent), firstKnown(t, c[1], sent); got != want {
		t.Errorf("after the rollback: the first known message is number %d, want %d", got, want)
	}
}

// chatInRoom makes 10,000 deliveries that are all acknowledged, and returns the ids of their messages.
func chatInRoom(t *testing.T, client *clientsdk.Client) (sent []string) {
	const devices, rounds, perRound = 100, 10, 10
	ctx := t.Context()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	member := wire.Registration{Service: "lobby", TTLMS: time.Hour.Milliseconds()}
	for i := range devices {
		check(client.Grant(ctx, fmt.Sprint("tab", i), member, clientsdk.GrantOptions{}))
	}

	for range rounds {
		for range perRound {
			id := message(0).ID
			check(client.SendToService(ctx, "lobby", clientsdk.Message{ID: id, Body: json.RawMessage(`"hello"`)}))
			sent = append(sent, id)
		}
		for i := range devices {
			check(client.Ack(ctx, fmt.Sprint("tab", i), wire.Ack{IDs: sent[len(sent)-perRound:]}))
		}
	}
	return sent
}

// firstKnown returns the number of the oldest message that a node remembers in one mailbox.
func firstKnown(t *testing.T, p *process, sent []string) int {
	for number, id := range sent {
		a := insist("GET", p.endpoint(), mailPath("tab0", "/messages/"+id+"?ns="+chatNamespace), nil, nil)
		if a.ok() {
			return number
		}
		if a.status != 404 {
			t.Fatalf("%s: %s", p.id, a)
		}
	}
	return len(sent)
}
