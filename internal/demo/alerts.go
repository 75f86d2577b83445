package demo

import (
	"encoding/json"
	"net/http"
	"strings"
	"unicode"

	"github.com/rollcall/rollcall/internal/incident/receivers"
)

const (
	alertsPath    = "/demo/alerts"
	maxAlertBytes = 4 << 20
)

// alertReceiver returns a webhook that posts to the front, so the user sees alerts without any setup.
func alertReceiver(frontURL string) receivers.Spec {
	return receivers.Spec{{"webhook", frontURL + alertsPath}, {"name", "terminal"}}
}

// receiveAlerts returns the handler of that webhook.
func receiveAlerts(show func(text string)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var alert struct {
			Title string `json:"title"`
			Text  string `json:"text"`
		}
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxAlertBytes)).Decode(&alert); err != nil || alert.Text == "" {
			http.Error(w, "want the JSON of a webhook, with the field text", http.StatusBadRequest)
			return
		}

		show(strings.Map(dropControl, strings.TrimSpace(alert.Title+"\n"+alert.Text)))
		w.WriteHeader(http.StatusNoContent)
	}
}

// dropControl keeps escape sequences away from the terminal.
func dropControl(r rune) rune {
	if r != '\n' && unicode.IsControl(r) {
		return -1
	}
	return r
}
