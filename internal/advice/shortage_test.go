package advice

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestShortageNamesTheResourceTheCauseAndTheCure(t *testing.T) {
	for shortage, want := range map[wire.Shortage]string{
		{Node: "n1", Resource: wire.ResourceDisk, SizeBytes: 1 << 30, TakenBy: wire.TakenByOtherFiles, TakenBytes: 900 << 20}: "the disk of n1 (1.0 GiB) " +
			"is running out of space, and the largest part is other files (900 MiB): delete other files from that disk, or enlarge the disk",

		{Node: "n2", Resource: wire.ResourceMemory, Refuses: wire.RefusesGrants, SizeBytes: 512 << 20, TakenBy: wire.TakenByLeases, TakenBytes: 1 << 20}: "registrations " +
			"and messages are refused, because the memory of n2 (512 MiB) has no space for them, and the largest part is leases (1.0 MiB): " +
			"end unused leases, or give the node more memory",

		{Resource: wire.ResourceMailBytes, Refuses: wire.RefusesMail, SizeBytes: 1000, TakenBy: wire.TakenByMail, TakenBytes: 990}: "messages are refused, " +
			"because the limit --mail-bytes (1000 B) has no space for them, and the largest part is undelivered mail (990 B): " +
			"start the readers of the mail, delete it (rollcall mail usage, rollcall mail delete), or raise --mail-bytes on all voters",
	} {
		if got := Shortage(shortage); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
