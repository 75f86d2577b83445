package lease

import (
	"testing"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
)

func TestRetiringAJobDoesNotNameTheOperatorsHost(t *testing.T) {
	server := rollcalltest.New(t)
	client := server.Client()
	run := clientsdk.PingOptions{Failed: true, Meta: map[string]string{hostname.MetaKey: "db1"}}
	if _, err := client.Ping(t.Context(), "backup", run); err != nil {
		t.Fatal(err)
	}

	rollcall.Run(t, 0, "leave", "backup", "--addr", server.URL)

	job, err := client.Lease(t.Context(), "backup", clientsdk.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	if job.Certificate == nil || job.Certificate.Died() {
		t.Fatalf("got the end record %+v, want a clean leave", job.Certificate)
	}
	if got := (*job.Certificate.Meta)[hostname.MetaKey]; got != "db1" {
		t.Errorf("got the host %q, want db1", got)
	}
}
