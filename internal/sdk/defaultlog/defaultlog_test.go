package defaultlog

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWarningsPassOnceAMinuteAndErrorsAlways(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := New()

		var got strings.Builder
		withoutTime := func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		}
		defer slog.SetDefault(slog.Default())
		slog.SetDefault(slog.New(slog.NewTextHandler(&got, &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: withoutTime})))

		log.Info("chatter")
		for id := range 1000 {
			log.Warn("lost", "id", id)
		}
		log.With("id", 1).WithGroup("lock").Warn("late", "name", "a")
		log.Error("panic")
		log.Error("panic")
		time.Sleep(repeatEvery)
		log.Warn("lost", "id", 7)

		want := `level=WARN msg="rollcall: lost" id=0
level=WARN msg="rollcall: late" id=1 lock.name=a
level=ERROR msg="rollcall: panic"
level=ERROR msg="rollcall: panic"
level=WARN msg="rollcall: lost" id=7 suppressed=999
`
		if got.String() != want {
			t.Errorf("got\n%swant\n%s", &got, want)
		}
	})
}
