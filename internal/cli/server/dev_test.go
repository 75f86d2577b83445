package server

import (
	"log/slog"
	"strings"
	"testing"
)

func TestDevLogsOnlyTheWarningsOfTheConsulAPI(t *testing.T) {
	var out strings.Builder
	log := slog.New(refusalLog{Handler: slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelError})})
	log.With("part", "raft").Warn("hidden")
	log.With("part", "consul").Info("hidden")
	log.With("part", "consul").With("route", "r").Warn("shown")
	log.Error("shown")
	if got := out.String(); strings.Contains(got, "hidden") || strings.Count(got, "shown") != 2 {
		t.Errorf("got %s", got)
	}
}
