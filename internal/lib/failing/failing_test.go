package failing

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"
)

func expect(t *testing.T, l *Tasks, want string) {
	t.Helper()
	var got []string
	for _, f := range l.List() {
		got = append(got, f.Name+"/"+f.Subject+": "+f.Cause)
	}
	if got := strings.Join(got, ", "); got != want {
		t.Errorf("listed %q, want %q", got, want)
	}
}

func TestTaskIsListedFromItsGracePeriodUntilItSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Tasks
		task := Task{Name: "flush", Grace: time.Minute}
		l.Report(task, errors.New("first"))
		time.Sleep(time.Hour)
		expect(t, &l, "") // one failure is no series
		l.Report(task, errors.New("second"))
		time.Sleep(time.Hour)
		expect(t, &l, "flush/: second")
		l.Report(task, nil)
		expect(t, &l, "")
		l.Report(task, errors.New("third"))
		expect(t, &l, "")
	})
}

func TestSubjectsFailAndExpireSeparately(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Tasks
		task := Task{Name: "send", Expiry: time.Minute}
		l.Report(task.For("n3"), errors.New("refused"))
		time.Sleep(time.Minute / 2)
		l.Report(task.For("n2"), errors.New("reset"))
		l.Report(task.For("n4"), nil)
		expect(t, &l, "send/n2: reset, send/n3: refused")
		time.Sleep(time.Minute / 2)
		expect(t, &l, "send/n2: reset")
	})
}

func TestListIsBounded(t *testing.T) {
	var l Tasks
	for i := range 2 * maxFailures {
		l.Report(Task{Name: "send"}.For(strconv.Itoa(i)), errors.New(strings.Repeat("€", maxCauseBytes)))
	}
	list := l.List()
	if cause := list[0].Cause; len(list) != maxFailures || len(cause) > maxCauseBytes || !utf8.ValidString(cause) {
		t.Errorf("%d failures, the first with the cause %q", len(list), cause)
	}
}

func TestNilListIgnoresReports(t *testing.T) {
	var l *Tasks
	l.Report(Task{Name: "flush"}, errors.New("full"))
	expect(t, l, "")
}
