package service

import (
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"testing"
)

func TestJournalGetsTheLevelOfEachRecord(t *testing.T) {
	var out strings.Builder
	w, all := priorityWriter{&out}, &slog.HandlerOptions{Level: slog.LevelDebug}
	for _, handler := range []slog.Handler{slog.NewTextHandler(w, all), slog.NewJSONHandler(w, all)} {
		log := slog.New(handler)
		log.Debug("a")
		log.Info("a client sent\ntime=0 level=ERROR", "level", "ERROR")
		log.Warn("c")
		log.Error("d")
	}
	fmt.Fprintln(w, "rollcall: no level")
	prefixes := regexp.MustCompile(`(?m)^...`).FindAllString(out.String(), -1)
	if got, want := strings.Join(prefixes, ""), "<7><6><4><3><7><6><4><3><4>"; got != want {
		t.Errorf("the lines begin with %s, want %s:\n%s", got, want, &out)
	}
}

func TestOtherLogsGetNoPriorities(t *testing.T) {
	t.Setenv("JOURNAL_STREAM", "1:1") // inherited, while standard error goes elsewhere
	var out strings.Builder
	fmt.Fprint(WithPriorities(&out), "text")
	if out.String() != "text" {
		t.Errorf("got %q", &out)
	}
}
