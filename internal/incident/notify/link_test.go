package notify

import "testing"

func TestMessagesLinkToTheNarrowestPage(t *testing.T) {
	for page, ids := range map[string][]string{"lease/a%3Ab%2F1": {"a:b/1"}, "machines/db1": {"agent:db1"}, "service/web": {"web-1", "web-2"}, "": {"web-1", "db-2"}} {
		inWorld(t, Slack, func(w *world) {
			w.ns, w.Receiver.Dashboard = "shop", "https://n1.example/"
			w.register(ids...)
			w.crash(ids...)
			w.take(soon)
			w.checkContains(w.mock.Messages[0], "rollcall shop warning: ", "\nhttps://n1.example/#/"+page+"?ns=shop")
		})
	}
}

func TestTheDashboardOfANode(t *testing.T) {
	for endpoint, want := range map[string]Dashboard{
		"https://n1.example:7700":   "https://n1.example:7700/",
		"http://n1.example/a/":      "http://n1.example/a/",
		"http://localhost:7700":     "",
		"http://127.0.0.2:7700":     "",
		"http://[::1]:7700":         "",
		"http://0.0.0.0:7700":       "",
		"http://me:hush@n1.example": "",
	} {
		if got := DashboardOf(endpoint); got != want {
			t.Errorf("%s: %q, want %q", endpoint, got, want)
		}
	}
}
