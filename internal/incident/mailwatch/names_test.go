package mailwatch

import "testing"

func TestFleetNameFollowsTheID(t *testing.T) {
	for _, tt := range []struct{ id, ofProgram, ofDevice string }{
		{"billing", "billing", variousDevices},
		{"billing-mailer", "billing-mailer", "billing"},
		{"valve-17", "valve", "valve"},
		{"valve17", "valve", "valve"},
		{"db-1", "db", "db"},
		{"web-api-7d9f8c-xbcdz", "web-api", "web"},
		{"node7.exporter", "node.exporter", "node"},
		{"esp32_a1b2c3", "esp", "esp"},
		{"7-valve", "valve", variousDevices},
		{"A7X93K", variousIDs, variousDevices},
		{"f81d4fae-abcd-11d0-a765-00a0c91e6bf6", variousIDs, variousDevices},
		{"aa:bb:cc:00:11:22", variousIDs, variousDevices},
	} {
		for isDevice, want := range map[bool]string{false: tt.ofProgram, true: tt.ofDevice} {
			b := mailbox{isDevice: isDevice, stem: stemOf(tt.id, isDevice)}
			if got := b.fleetName(); got != want {
				t.Errorf("%s, device %t: got the fleet %q, want %q", tt.id, isDevice, got, want)
			}
		}
	}
}
