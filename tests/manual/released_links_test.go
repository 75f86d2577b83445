package manual_test

import (
	"strings"
	"testing"
)

// releasedAlerts have a runbook_url in docs/monitoring.md.
const releasedAlerts = `NoLeader CommitsStalled ExpirySuspended SecondCluster VoterDown NoFailureTolerance NodeNotReady NodeRemoved
FrequentElections DiskFull DiskSlow BackupFailing BackupOverdue CertificateExpiring UpgradeUnfinished ReloadFailed
ServiceDown LeasesHeld RequestsRefused MailNearlyFull NewDeadLetters TokenExpiring`

// TestReleasedLinksLeadSomewhere keeps the pages that released programs, charts and alert rules name.
// The test of references checks the links on them.
func TestReleasedLinksLeadSomewhere(t *testing.T) {
	for _, page := range []string{"benchmarks", "containers", "kubernetes", "scaling", "reference/configuration", "reference/websocket"} {
		if readText(t, "docs/"+page+".md") == "" {
			t.Errorf("%s.md is empty", page)
		}
	}
	runbook := readText(t, "docs/monitoring.md")
	for alert := range strings.FieldsSeq(releasedAlerts) {
		if !strings.Contains(runbook, "# [Rollcall"+alert+"](") {
			t.Errorf("monitoring.md has no heading for Rollcall%s", alert)
		}
	}
}
