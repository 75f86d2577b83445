package wire

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestProblemMatchesOnlyItsCode(t *testing.T) {
	for _, code := range Codes() {
		err := fmt.Errorf("register: %w", NewProblem(code, "detail"))
		for _, target := range append(Codes(), "") {
			if got, want := errors.Is(err, target), target == code; got != want {
				t.Errorf("errors.Is(%s, %q): got %v, want %v", code, target, got, want)
			}
		}
	}

	for _, err := range []error{nil, errors.New(""), new(Problem), (*Problem)(nil)} {
		if errors.Is(err, Code("")) || errors.Is(err, CodeIDTaken) {
			t.Errorf("%#v matches a code, want no match", err)
		}
	}
}

func TestCodeIsShownAsItsText(t *testing.T) {
	var log bytes.Buffer
	slog.New(slog.NewTextHandler(&log, nil)).Info("", "code", CodeIDTaken)
	slog.New(slog.NewJSONHandler(&log, nil)).Info("", "code", CodeIDTaken)
	fmt.Fprintf(&log, "%v %[1]s %[1]q", CodeIDTaken)

	for _, want := range []string{"code=id_taken\n", `"code":"id_taken"`, `id_taken id_taken "id_taken"`} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("got %q, want it to contain %q", log.String(), want)
		}
	}
}

func TestRetryAfterIsNotEncoded(t *testing.T) {
	got, err := json.Marshal(Problem{Code: CodeRateLimited, RetryAfter: time.Second})
	const want = `{"type":"","title":"","status":0,"detail":"","code":"rate_limited","retryable":false}`
	if err != nil || string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}
