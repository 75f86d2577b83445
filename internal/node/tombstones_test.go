package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

const (
	chatRoomSize = 50
	chatPath     = wire.PathServices + "/lobby/messages"
)

// openChat fills a room with devices.
func (c *cluster) openChat() {
	for i := range chatRoomSize {
		c.register(fmt.Sprint("tab", i), wire.Registration{Service: "lobby", TTLMS: time.Hour.Milliseconds()})
	}
}

// chat sends messages to the room, which every device acknowledges within seconds.
func (c *cluster) chat(via *runningNode, messages int) {
	for n := 1; n <= messages; n++ {
		c.mustRequest(via, "POST", chatPath, map[string]any{"body": "hello"}, 201)
		if n%50 != 0 {
			continue
		}

		for i := range chatRoomSize {
			var box wire.Mailbox
			path := fmt.Sprint("/v1/mailboxes/tab", i)
			c.mustRequest(via, "GET", path, nil, 200).decodeInto(c.t, &box)
			c.mustRequest(via, "POST", path+"/ack", map[string]any{"up_to": box.LastOffset}, 200)
		}
		sleep(3 * time.Second)
	}
}

func tombstoneBytes(r *runningNode) (bytes uint64) {
	r.store.View(func(replica *registry.Replica, _ time.Duration) { bytes = replica.Mail().TombstoneBytes() })
	return bytes
}

func TestAcknowledgedMailNeverStopsAChat(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		small, leader := c.anyFollower(), c.awaitLeader()
		small.diskSize.Store(smallDiskSize)
		c.openChat()
		sleep(spaceSeen)

		c.chat(leader, 400) // tombstones of six times their share

		sleep(spaceSeen)
		space, _ := small.store.StateSpace()
		share := space.Capacity / 8
		for _, r := range c.nodes {
			if got := tombstoneBytes(r); got > share+share/20 || got < share*3/4 { // those of one millisecond go together
				t.Errorf("%s: got %d bytes of tombstones, want about %d", r.name, got, share)
			}
		}
	})
}

func TestOnlyALastingLackOfSpaceEvictsTombstones(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		small, leader := c.anyFollower(), c.awaitLeader()
		small.diskSize.Store(128 << 20)
		c.openChat()
		sleep(spaceSeen)
		c.chat(leader, 300)
		sleep(spaceSeen)
		before := tombstoneBytes(leader)

		small.diskNearlyFull.Store(true)
		sleep(time.Minute)
		small.diskNearlyFull.Store(false)
		c.sendUntilRefused(leader)
		sleep(11 * time.Minute)
		if got := tombstoneBytes(leader); got < before-before/20 {
			t.Errorf("after a full disk and a backlog: got %d bytes of tombstones, want %d", got, before)
		}

		small.diskNearlyFull.Store(true)
		sleep(21 * time.Minute)
		const kept = 1536 << 10 // three quarters of the 2 MiB of mail that this disk takes however full it is
		if got := tombstoneBytes(leader); got > kept || got < kept*9/10 {
			t.Errorf("on a disk that stays full: got %d of %d bytes of tombstones, want about %d", got, before, kept)
		}
	})
}
