package server

import (
	"net/http/httptest"
	"testing"

	"github.com/rollcall/rollcall/internal/node/config"
)

func TestDebugPortChecksHost(t *testing.T) {
	p, err := listenForProfiles("127.0.0.1:0", &config.Security{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.close()
	for host, want := range map[string]int{"localhost:6060": 200, "[::1]:6060": 200, "other.example:6060": 403} {
		w := httptest.NewRecorder()
		p.server.Handler.ServeHTTP(w, httptest.NewRequest("GET", "http://"+host+"/debug/pprof/", nil))
		if w.Code != want {
			t.Errorf("%s: status %d, want %d", host, w.Code, want)
		}
	}
}
