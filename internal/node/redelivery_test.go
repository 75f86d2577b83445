package node

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestAckUpToEndsAMessageThatAnotherNodeRedelivered(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		const box = "/v1/mailboxes/a"
		c.startThreeNodes()
		var sent wire.Sent
		c.mustRequest(c.anyFollower(), "POST", box+"/messages", wire.NewMessage{Body: json.RawMessage("1")}, 201).decodeInto(c.t, &sent)
		c.mustRequest(c.anyFollower(), "POST", box+"/nack", wire.Nack{IDs: []string{sent.ID}}, 200)
		ack := func() (done wire.Acked) {
			c.mustRequest(c.awaitLeader(), "POST", box+"/ack", wire.Ack{UpTo: sent.Offset}, 200).decodeInto(c.t, &done)
			return done
		}
		sleep(time.Second)
		c.mustRequest(c.anyFollower(), "HEAD", box+"/messages", nil, 200)
		if ack().Acked != 0 {
			c.t.Fatal("the message ended although nobody had retried it")
		}
		c.mustRequest(c.anyFollower(), "GET", box+"/messages", nil, 200)
		if ack().Acked != 1 {
			c.t.Fatal("the message was spared after its redelivery")
		}
	})
}
