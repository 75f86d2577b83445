package wire

import "testing"

func TestAddressHasOnePort(t *testing.T) {
	for _, c := range []struct {
		address, host string
		ownPort       int
		printed       string
	}{
		{"10.0.0.5", "10.0.0.5", 0, "10.0.0.5:80"},
		{"10.0.0.5:80", "10.0.0.5", 80, "10.0.0.5:80"},
		{"web:81", "web", 81, "web:80"},
		{"web:", "web", 0, "web:80"},
		{":81", "", 81, ":80"},
		{"", "", 0, ":80"},
		{"fd00::5", "fd00::5", 0, "[fd00::5]:80"},
		{"[fd00::5]", "fd00::5", 0, "[fd00::5]:80"},
		{"[fd00::5]:81", "fd00::5", 81, "[fd00::5]:80"},
		{"[fe80::1%eth0]", "fe80::1%eth0", 0, "[fe80::1%eth0]:80"},
		{"[web]", "[web]", 0, "[web]:80"},
		{"web:http", "web:http", 0, "web:http (port 80)"},
		{"http://web:81", "http://web:81", 0, "http://web:81 (port 80)"},
		{"/run/web", "/run/web", 0, "/run/web (port 80)"},
	} {
		if host, port := SplitAddress(c.address, 0); host != c.host || port != c.ownPort {
			t.Errorf("%q without a port: %q and %d", c.address, host, port)
		}
		if host, port := SplitAddress(c.address, 80); host != c.host || port != 80 {
			t.Errorf("%q with port 80: %q and %d", c.address, host, port)
		}
		if with, without := FormatAddress(c.address, 80), FormatAddress(c.address, 0); with != c.printed || without != c.address {
			t.Errorf("%q is printed as %q, and as %q without a port", c.address, with, without)
		}
	}
}
