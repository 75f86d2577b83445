package node

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/incident/notify/notifytest"
	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/internal/node/config"
)

// chatAndPhone is a postbox whose webhook gets only the pages about receivers, beside Discord behind a proxy.
type chatAndPhone struct {
	*postbox
	chat *notifytest.Receiver
}

// startChatAndPhone starts a node, and lets a lease die. prepare sets up the chat.
func startChatAndPhone(c *cluster, prepare func(chat *notifytest.Receiver)) *chatAndPhone {
	p := &chatAndPhone{newPostbox(c), notifytest.New(c.t, "discord")}
	p.specs = []receivers.Spec{
		{{"webhook", "http://webhook/hush"}, {"severity", "critical"}, {"kind", "node"}},
		{{"webhook", "http://chat/hush"}, {"name", "chat"}, {"template", "discord"}},
	}
	prepare(p.chat)

	c.startNodeWith("n1", "10.0.0.1", config.Config{BootstrapExpect: 1, Notify: p.specs}, options{notifyTransport: p})
	c.awaitReady()
	c.grantLease(c.nodes["n1"], "web-1", time.Second)
	return p
}

func (p *chatAndPhone) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host == "chat" {
		return p.chat.RoundTrip(r)
	}
	return p.postbox.RoundTrip(r)
}

func TestABriefRefusalPagesNobody(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := startChatAndPhone(c, func(chat *notifytest.Receiver) { chat.Respond(http.StatusForbidden, "") })
		p.expect(20 * time.Second)

		p.chat.Respond(0, "")
		p.expect(20 * time.Second)
		p.chat.Expect("rollcall warning: web is down", "rollcall critical: web is down")
		p.expect(time.Minute)
	})
}

func TestOneRefusalAfterOtherFailuresPagesNobody(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := startChatAndPhone(c, func(chat *notifytest.Receiver) { chat.Respond(http.StatusBadGateway, "") })
		p.expect(50 * time.Second)

		p.chat.Respond(http.StatusNotFound, "30") // covers the attempt after about 70 s, and no other
		p.expect(35 * time.Second)

		p.chat.Respond(0, "")
		p.expect(time.Minute)
		p.chat.Expect("rollcall critical: web is down")
	})
}

func TestTheTemplateMakesDiscordConfirmAMessage(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := startChatAndPhone(c, func(chat *notifytest.Receiver) { chat.Discord = &notifytest.Discord{Lose: 1} })
		p.expect(20 * time.Second)
		p.chat.Expect("rollcall warning: web is down")
	})
}

func TestADeletedWebhookPagesAndItsSuccessorGetsTheNews(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		p := startChatAndPhone(c, func(chat *notifytest.Receiver) { chat.Discord = &notifytest.Discord{Deleted: true} })
		sleep(45 * time.Second)
		if posts := p.take("webhook"); len(posts) != 1 || !strings.Contains(posts[0], "create a new webhook, and give rollcall its URL") {
			c.t.Errorf("the phone got %q", posts)
		}
		p.expect(5 * time.Minute)

		p.specs[1][0][1] = "http://successor/hush"
		if err := c.nodes["n1"].SetReceivers(p.specs); err != nil {
			c.t.Fatal(err)
		}
		p.expect(15*time.Second, "receiver chat has stopped failing")
		if posts := p.take("successor"); len(posts) != 1 || !strings.Contains(posts[0], "web is down") {
			c.t.Errorf("the new webhook got %q", posts)
		}
	})
}
