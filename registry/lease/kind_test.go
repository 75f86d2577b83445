package lease_test

import (
	"testing"

	"github.com/rollcall/rollcall/registry/lease"
)

func TestKind(t *testing.T) {
	for _, tt := range []struct {
		name, id string
		spec     lease.Spec
		want     lease.Kind
		serves   bool
	}{
		{"a server", "web-1", lease.Spec{Service: "web", Port: 80}, lease.Instance, true},
		{"a worker", "worker-1", lease.Spec{Service: "worker"}, lease.Instance, true},
		{"a lone id", "sync", lease.Spec{}, lease.Instance, false},
		{"a child of an agent", "pg@db1", lease.Spec{Service: "pg", Parent: lease.Parent{ID: "agent:db1"}}, lease.Instance, true},
		{"a pinged address", "api-1", lease.Spec{Service: "api", Pinged: true, Address: "10.0.0.1"}, lease.Instance, true},
		{"a pinged port", "api-1", lease.Spec{Service: "api", Pinged: true, Port: 80}, lease.Instance, true},
		{"a job", "backup", lease.Spec{Service: "pg", Pinged: true}, lease.Job, false},

		{"an agent", "agent:db1", lease.Spec{Service: "agents", Address: "10.0.0.1"}, lease.Machine, false},
		{"only the prefix of an agent", "agent:", lease.Spec{}, lease.Instance, false},

		{"a contender", "cron:a", lease.Spec{Contends: true}, lease.Contender, false},
		{"a contender for the lock agent", "agent:db1-abcdefghij", lease.Spec{Contends: true}, lease.Contender, false},
		{"an unmarked contender", "cron:db1-abcdefghij", lease.Spec{}, lease.Contender, false},
		{"such an id with a service", "cron:db1-abcdefghij", lease.Spec{Service: "cron"}, lease.Instance, true},
		{"such an id with pings", "cron:db1-abcdefghij", lease.Spec{Pinged: true}, lease.Job, false},
		{"an id that ends in a Unix time", "cron:db1-1795000000", lease.Spec{}, lease.Instance, false},

		{"a device", "valve-7", lease.Spec{Service: "valves", Owner: "valve-7"}, lease.Device, false},
		{"a device with an address", "valve-7", lease.Spec{Service: "valves", Owner: "valve-7", Port: 80}, lease.Device, false},
		{"another lease of a device", "valve-7-modem", lease.Spec{Service: "valves", Owner: "valve-7"}, lease.Presence, false},
		{"a tab", "tab-1", lease.Spec{Service: "lobby", Owner: "ann"}, lease.Presence, false},
		{"a person with the id of an agent", "agent:db1", lease.Spec{Owner: "ann"}, lease.Presence, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := tt.spec.Kind(tt.id)
			if got != tt.want {
				t.Errorf("got the kind %d, want %d", got, tt.want)
			}
			if serves := got.Serves(tt.spec.Service); serves != tt.serves {
				t.Errorf("Serves: got %t, want %t", serves, tt.serves)
			}
		})
	}
}
