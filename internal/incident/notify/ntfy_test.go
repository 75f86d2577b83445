package notify

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestAPriorityInTheURLOfNtfyCounts(t *testing.T) {
	for _, c := range []struct {
		query  string
		header http.Header
		tuned  bool   // with by-severity and resolved: quiet
		want   string // for a warning, an outage and the end
	}{
		{"", nil, false, "high high default"},
		{"priority=max", nil, false, "max max max"},
		{"auth=x&p=2", nil, false, "low low low"},
		{"prio=URGENT", nil, false, "max max max"},
		{"p=1&x-priority=5", nil, false, "max max max"},
		{"priority=loud", nil, false, "high high default"},
		{"priority=1", http.Header{"Prio": {"5"}}, false, "max max max"},
		{"priority=1", http.Header{"Priority": {"max"}}, false, "max max max"},
		{"", nil, true, "default high low"},
		{"priority=max", nil, true, "default max low"},
		{"priority=min", nil, true, "min min min"},
	} {
		inWorld(t, Ntfy, func(w *world) {
			w.Receiver.Target.URL.RawQuery, w.Receiver.Target.Header = c.query, c.header
			w.Receiver.Uniform = !c.tuned
			if c.tuned {
				w.Receiver.Resolved = ResolvedQuiet
			}

			w.register("web-1", "web-2")
			w.take(10 * time.Minute)
			for _, id := range []string{"web-1", "web-2"} {
				w.crash(id)
				w.take(time.Minute)
			}
			w.register("web-3", "web-4") // one message says that the outage is over
			w.take(10 * time.Minute)

			var got []string
			for _, m := range w.mock.Take() {
				title, _, _ := strings.Cut(m, "]\n")
				got = append(got, title[strings.LastIndex(title, "[")+1:])
			}
			if len(got) < 3 || got[0]+" "+got[len(got)-2]+" "+got[len(got)-1] != c.want {
				w.Errorf("%+v: got %q", c, got)
			}
		})
	}
}
