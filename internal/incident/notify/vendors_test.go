package notify

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/incident/notify/notifytest"
)

// withDiscord runs a test for each form of a webhook's URL, just after a death.
func withDiscord(t *testing.T, test func(w *world, discord *notifytest.Discord)) {
	const path = "/webhooks/123456789012345678/hush"
	for _, address := range []string{
		"discord.com/api" + path,
		"discord.com/api/v6" + path + "?wait=false",
		"discord.com/api/v10" + path + "?thread_id=7",
		"discord.com/api" + path + "/slack",
		"discordapp.com/api" + path + "/",
		"discordapp.com/api/v9" + path + "/slack?wait=0",
		"proxy.example/discord/api" + path,
	} {
		run := func(w *world) {
			w.Receiver.Target.URL, _ = url.Parse("https://" + address)
			w.Receiver.Uniform = true // one message
			w.mock.Discord = new(notifytest.Discord)
			w.register("a-1")
			w.crash("a-1")
			test(w, w.mock.Discord)
		}
		t.Run(address, func(t *testing.T) {
			if strings.Contains(address, "/slack") {
				inWorld(t, Slack, run)
			} else {
				withVendor(t, "discord", run)
			}
		})
	}
}

func TestAMessageThatDiscordLosesIsRepeated(t *testing.T) {
	withDiscord(t, func(w *world, discord *notifytest.Discord) {
		discord.Lose = 1
		w.expect(time.Minute, "a is down")
	})
}

func TestThePauseForDiscordIsAsLongAsItsRateLimit(t *testing.T) {
	withDiscord(t, func(w *world, discord *notifytest.Discord) {
		discord.LimitedUntil = time.Now().Add(40 * time.Second)
		w.expect(41*time.Second, "a is down")
		if w.mock.Attempts != 2 {
			w.Errorf("%d attempts:\n%s", w.mock.Attempts, &w.log)
		}
	})
}

func TestADeletedDiscordWebhookIsTriedOncePerHour(t *testing.T) {
	withDiscord(t, func(w *world, discord *notifytest.Discord) {
		discord.Deleted = true
		w.expect(4 * time.Hour)
		w.checkContains(w.log.String(), "create a new webhook", "next try in 1h")
		if w.mock.Attempts != 10 {
			w.Errorf("%d attempts:\n%s", w.mock.Attempts, &w.log)
		}

		discord.Deleted = false
		w.expect(time.Hour, "a is down")
	})
}

func TestDiscordTakesALongMessageInTheFormatOfSlack(t *testing.T) {
	inWorld(t, Slack, func(w *world) {
		w.Receiver.Target.URL, _ = Slack.Endpoint(&url.URL{Host: "discord.com", Path: "/api/webhooks/123456789012345678/hush"})
		w.mock.Discord = new(notifytest.Discord)
		ids := numbered("s%03d-1", 100)
		w.register(ids...)
		w.crash(ids...)
		w.take(soon)
		w.checkContains(strings.Join(w.mock.Take(), ""), ids...)
	})
}

func TestADestinationThatIsGoneGetsItsNewsAfterARepair(t *testing.T) {
	for _, c := range []struct {
		status       int
		reason, cure string
		pause        string
	}{
		{401, `{"message": "Invalid Webhook Token", "code": 50027}`, "a new webhook", "1h"},
		{400, `{"message": "Unknown Channel", "code": 10003}`, "thread_id", "1h"},
		{404, "no_service", "a new webhook", "1h"},
		{403, "action_prohibited", "enabled", "5m"},
		{410, "channel_is_archived", "unarchive", "5m"},
		{400, `{"ok":false,"error_code":400,"parameters":{"migrate_to_chat_id":-1007}}`, "-1007}}; give rollcall the new chat id", "1h"},
		{401, `{"ok":false,"error_code":401,"description":"Unauthorized"}`, "current token", "1h"},
		{400, `{"ok":false,"error_code":400,"description":"Bad Request: chat not found"}`, "add the bot", "5m"},
		{403, `{"ok":false,"error_code":403,"description":"Forbidden: bot was kicked from the group chat"}`, "add the bot", "5m"},
		{404, `{"error":{"code":"WorkflowNotFound"}}`, "a new workflow", "1h"},
		{400, `{"error":{"code":"WorkflowTriggerIsNotEnabled"}}`, "turn the workflow on", "5m"},
		{400, "Invalid routing key", "Events API", "5m"},
		{410, "", "410 Gone", "1h"},
		{404, "404 page not found", "404 Not Found", "1m"}, // of a proxy
		{403, `{"code": 10015, "message": "quota used up"}`, "10015, \"message\": \"quota used up\"}; next try", "1m"}, // not Discord's
		{503, "no_service", "no_service; next try", "1m"},
	} {
		inUniformWorld(t, Slack, func(w *world) {
			w.mock.Reason = c.reason
			w.mock.Respond(c.status, "")
			w.register("a-1")
			w.crash("a-1")
			w.expect(90 * time.Minute)
			if log := w.log.String(); !strings.Contains(log, c.cure) || !strings.HasSuffix(log, "next try in "+c.pause+"\n") {
				w.Errorf("%+v:\n%s", c, log)
			}

			w.mock.Respond(0, "")
			w.checkContains(w.expect(time.Hour, "a is down"), "exit code 7")
		})
	}
}

func TestOnlyDiscordsOwnHostsGetThePathForSlack(t *testing.T) {
	const path = "/api/webhooks/123456789012345678/hush"
	for host, want := range map[string]string{
		"discord.com": path + "/slack", "Canary.Discord.com:443": path + "/slack", "discordapp.com": path + "/slack",
		"relay.example": path, "notdiscord.com": path,
	} {
		if got, _ := Slack.Endpoint(&url.URL{Host: host, Path: path}); got.Path != want {
			t.Errorf("%s gets %s", host, got.Path)
		}
	}
}
