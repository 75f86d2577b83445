package probe

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/catalog"
)

func TestOutputHidesWhatAServerRepeats(t *testing.T) {
	f := &fakeNet{names: map[string]string{"web": "192.0.2.1"}, respond: func(w io.Writer, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, password, _ := r.BasicAuth()
		_, token, _ := strings.Cut(r.Header.Get("X-Key"), " ")
		reply(w, "401 No "+token, "", fmt.Sprintln(r.Header["Authorization"], password, r.URL.Query(), string(body), r.Header["Content-Type"]))
	}}

	got := f.run(catalog.Probe{
		HTTP:   "http://me:secret-password@web/?key=secret%2Fquery&full=1",
		Method: http.MethodPost,
		Header: map[string][]string{"x-key": {"Bearer secret-header"}, "content-type": {"application/json"}},
		Body:   "secret-body",
	}, 0).Output

	const want = "HTTP POST http://me:xxxxx@web/?xxxxx: 401 No xxxxx Output: [Basic xxxxx] xxxxx map[full:[1] key:[xxxxx]] xxxxx [application/json]\n"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOutputExplainsAFailureOnAnotherHost(t *testing.T) {
	f := &fakeNet{names: map[string]string{"web": "192.0.2.1", "other": "192.0.2.11"}, respond: func(w io.Writer, r *http.Request) {
		if r.Host == "web" {
			reply(w, "302 Found", "Location: http://other/\r\n", "")
			return
		}
		reply(w, "401 Unauthorized", "", fmt.Sprint(r.Header["X-Key"], r.Header["User-Agent"]))
	}}

	got := f.run(catalog.Probe{HTTP: "http://web/", Header: map[string][]string{"X-Key": {"1"}}}, 0).Output

	const want = "HTTP GET http://web/: 401 Unauthorized " + otherHostHint + " Output: [] [Consul Health Check]"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
