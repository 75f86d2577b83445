package origin

import (
	"net/http/httptest"
	"testing"
)

func TestGateAdmitsOnlyKnownHostsAndOrigins(t *testing.T) {
	gate := NewGate([]string{"node.example"})
	gate.SetOrigins([]string{"https://app.example"})
	for _, c := range []struct {
		host, origin string
		admitted     bool
	}{
		{"127.0.0.1:7700", "", true},
		{"NODE.example.:7700", "", true},
		{"other.example", "", false},
		{"localhost:7700", "http://localhost:7700", true},
		{"localhost:7700", "http://localhost:7701", false},
		{"localhost:7700", "https://app.example", true},
		{"localhost:7700", "http://app.example", false},
	} {
		r := httptest.NewRequest("POST", "/", nil)
		if r.Host = c.host; c.origin != "" {
			r.Header.Set("Origin", c.origin)
		}
		if p := gate.Refuse(r); (p == nil) != c.admitted {
			t.Errorf("%+v: %v", c, p)
		}
	}
}
