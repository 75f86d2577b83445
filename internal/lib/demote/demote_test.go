package demote

import (
	"log/slog"
	"strings"
	"testing"
)

func explainPlanned(r slog.Record) string {
	if r.Message == "planned" {
		return "announced"
	}
	return ""
}

func TestOnlyExplainedWarningsAreDemoted(t *testing.T) {
	var out strings.Builder
	log := New(slog.New(slog.NewTextHandler(&out, nil)), explainPlanned).With("part", "raft")

	log.Error("planned", "peer", "n2")
	log.Error("broken")

	for _, want := range []string{"level=INFO msg=planned part=raft peer=n2 expected=announced\n", "level=ERROR msg=broken part=raft\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
	if planned, broken := Reason(log, "planned"), Reason(log, "broken"); planned != "announced" || broken != "" {
		t.Errorf("the reasons are %q and %q", planned, broken)
	}
}

func TestDemotedWarningsObeyTheLogLevel(t *testing.T) {
	var out strings.Builder
	New(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn})), explainPlanned).Warn("planned")
	if out.Len() > 0 {
		t.Errorf("logged %s", &out)
	}
}
