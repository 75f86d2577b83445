package loglimit

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestOneMessagePerSubjectAndInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(time.Minute, 10)
		expect := func(subject string, suppressed int, ok bool) {
			t.Helper()
			if n, allowed := l.Allow(subject); n != suppressed || allowed != ok {
				t.Errorf("Allow(%q) = %d, %t, want %d, %t", subject, n, allowed, suppressed, ok)
			}
		}
		expect("n1", 0, true)
		expect("n1", 0, false)
		expect("n1", 0, false)
		expect("n2", 0, true)
		time.Sleep(time.Minute)
		expect("n1", 2, true)
		expect("n1", 0, false)
		l.Forget("n1")
		expect("n1", 0, true)
	})
}

func TestSubjectsAreBounded(t *testing.T) {
	l := New(time.Minute, 10)
	for i := range 100 {
		if _, ok := l.Allow(strconv.Itoa(i)); !ok {
			t.Errorf("the first message about %d is suppressed", i)
		}
		if len(l.logged) > 10 {
			t.Fatalf("%d subjects are remembered", len(l.logged))
		}
	}
}
