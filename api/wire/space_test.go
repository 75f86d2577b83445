package wire

import "testing"

func TestShortageNamesTheResourceTheCauseAndTheCure(t *testing.T) {
	for shortage, want := range map[Shortage]string{
		{Node: "n1", Resource: ResourceDisk, SizeBytes: 1 << 30, TakenBy: TakenByOtherFiles, TakenBytes: 900 << 20}: "the disk of n1 (1.0 GiB) " +
			"is running out of space, and the largest part is other files (900 MiB): delete other files from that disk, or enlarge the disk",

		{Node: "n2", Resource: ResourceMemory, Refuses: RefusesGrants, SizeBytes: 512 << 20, TakenBy: TakenByLeases, TakenBytes: 1<<20 - 1}: "registrations " +
			"and messages are refused, because the memory of n2 (512 MiB) has no space for them, and the largest part is leases (1.0 MiB): " +
			"end unused leases, or give the node more memory",

		{Resource: ResourceMailBytes, Refuses: RefusesMail, SizeBytes: 1000, TakenBy: TakenByMail, TakenBytes: 990}: "messages are refused, " +
			"because the limit --mail-bytes (1000 B) has no space for them, and the largest part is undelivered mail (990 B): " +
			"start the readers of the mail, delete it (rollcall mail usage, rollcall mail delete), or raise --mail-bytes on all voters",
	} {
		if got := shortage.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
