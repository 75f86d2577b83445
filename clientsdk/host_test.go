package clientsdk

import (
	"context"
	"fmt"
	"maps"
	"os"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

const hostKey = "rollcall_host"

func fullMeta() map[string]string {
	meta := map[string]string{}
	for i := range wire.MaxMetaPairs {
		meta[fmt.Sprint("key", i)] = "value"
	}
	return meta
}

func TestWhichRegistrationsNameTheHost(t *testing.T) {
	host := orPanic(os.Hostname())
	ticket := func(context.Context) (string, error) { return "eyJ.e30.c2ln", nil }

	for _, c := range []struct {
		name   string
		config Config
		reg    Registration
		want   string
	}{
		{name: "a worker", want: host},
		{name: "with meta", reg: Registration{Meta: map[string]string{"a": "b"}}, want: host},
		{name: "named by the user", reg: Registration{Meta: map[string]string{hostKey: "rack-7"}}, want: "rack-7"},
		{name: "emptied by the user", reg: Registration{Meta: map[string]string{hostKey: ""}}},
		{name: "full meta", reg: Registration{Meta: fullMeta()}},
		{name: "a device", reg: Registration{Owner: "ann"}},
		{name: "a child", reg: Registration{Parent: &wire.Parent{ID: "a", Epoch: 1}}},
		{name: "a ticket", config: Config{Ticket: ticket}},
		{name: "a ticket as the token", config: Config{Token: "eyJ.e30.c2ln"}},
	} {
		client := orPanic(New(c.config))
		given := maps.Clone(c.reg.Meta)
		if got := client.withHost(c.reg).Meta[hostKey]; got != c.want {
			t.Errorf("%s: got the host %q, want %q", c.name, got, c.want)
		}
		if !maps.Equal(c.reg.Meta, given) {
			t.Errorf("%s: the caller's meta became %v, want %v", c.name, c.reg.Meta, given)
		}
		_ = client.Close()
	}
}
