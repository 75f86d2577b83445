package probe

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// The limits of conditions.
const (
	maxItems     = 32      // in the list of one key
	maxItemBytes = 1 << 10 // of one item
	maxBodyBytes = 4 << 20 // that a check reads for its conditions

	maxShownCondition = 100 // bytes in an output
	maxShownValue     = 64
	maxShownURL       = 100
	minShownFailure   = 40
)

// KeyError is a mistake in the value of a check's key.
type KeyError struct {
	Key  string // in snake_case, which both the files and the API accept
	Item string // the index or the name of the wrong item, if the value has items
	Err  error
}

func (e *KeyError) Error() string { return e.Key + ": " + e.Err.Error() }
func (e *KeyError) Unwrap() error { return e.Err }

// validateList checks the limits of a list, and each of its items.
func validateList[T ~string](key string, items []T, validate func(T) error) error {
	if len(items) > maxItems {
		return &KeyError{Key: key, Err: fmt.Errorf("want at most %d items", maxItems)}
	}

	for i, item := range items {
		var err error
		switch {
		case item == "":
			err = errors.New("an item is empty: give it a value, and quote a value that begins with ! or #")
		case len(item) > maxItemBytes:
			err = fmt.Errorf("want at most %d bytes in an item", maxItemBytes)
		default:
			err = validate(item)
		}
		if err != nil {
			return &KeyError{Key: key, Item: strconv.Itoa(i), Err: err}
		}
	}
	return nil
}

func validateConditions(p *catalog.Probe) error {
	if p.MaxResponseTime != 0 && time.Duration(p.MaxResponseTime) < time.Millisecond {
		return &KeyError{Key: "max_response_time", Err: errors.New("want at least 1ms")}
	}
	if p.ReadsBody() && strings.EqualFold(p.Method, http.MethodHead) {
		return &KeyError{Key: "method", Err: errors.New("the response to HEAD has no body: use GET, or remove the conditions on the body")}
	}

	return cmp.Or(
		validateStatusCodes(p),
		validateList("body_contains", p.BodyContains, validateText),
		validateList("body_not_contains", p.BodyNotContains, validateText),
		validateList("body_json", p.BodyJSON, validateExpression),
	)
}

// validateText refuses a pattern of Gatus, which no body would ever contain.
func validateText(text string) error {
	if strings.HasPrefix(text, "pat(") && strings.HasSuffix(text, ")") {
		return errors.New("pat(…) is a pattern of Gatus, but this key takes plain text: for pat(*Welcome*), write Welcome")
	}
	return nil
}

func validateStatusCodes(p *catalog.Probe) error {
	err := validateList("status_codes", p.StatusCodes, func(r catalog.StatusRange) error {
		_, _, err := parseStatusRange(r)
		return err
	})
	if err != nil {
		return err
	}

	if acceptsOnlyRedirects(p.StatusCodes) && !p.DisableRedirects {
		return &KeyError{Key: "status_codes", Err: errors.New("the check follows redirects, so it would never see such a status: add disable_redirects")}
	}
	return nil
}

// parseStatusRange returns the first and the last code of a range.
func parseStatusRange(r catalog.StatusRange) (first, last int, err error) {
	from, to, isRange := strings.Cut(string(r), "-")
	if !isRange {
		to = from
	}
	if class, isClass := strings.CutSuffix(strings.ToLower(string(r)), "xx"); isClass {
		from, to = class+"00", class+"99"
	}

	first, _ = strconv.Atoi(strings.TrimSpace(from)) // 0 if it is no number
	last, _ = strconv.Atoi(strings.TrimSpace(to))
	if first < 100 || first > last || last > 999 {
		return 0, 0, fmt.Errorf("got %.32q, want a code such as 200, a class such as 2xx, a range such as 200-399, or a list of those", r)
	}
	return first, last, nil
}

// acceptsOnlyRedirects reports whether there are ranges, and all are in 3xx. A lone 304 is no redirect.
func acceptsOnlyRedirects(ranges []catalog.StatusRange) bool {
	for _, r := range ranges {
		first, last, _ := parseStatusRange(r)
		if first/100 != 3 || last/100 != 3 || r == "304" {
			return false
		}
	}
	return len(ranges) > 0
}

// judgeStatus returns the status of a check for the code of its response.
func judgeStatus(code int, accepted []catalog.StatusRange) string {
	hasCode := func(r catalog.StatusRange) bool {
		first, last, _ := parseStatusRange(r)
		return first <= code && code <= last
	}

	switch {
	case slices.ContainsFunc(accepted, hasCode):
		return catalog.Passing
	case len(accepted) > 0:
		return catalog.Critical
	case code/100 == 2:
		return catalog.Passing
	case code == http.StatusTooManyRequests:
		return catalog.Warning
	}
	return catalog.Critical
}

// failure describes a condition that does not hold.
func failure(key, condition, reason string) string {
	return fmt.Sprintf("%s %s failed: %s", key, words.Line(condition, maxShownCondition), reason)
}

// withFailures makes a result critical if conditions have failed, and adds them to its output.
// The output has only as many as fit into an alert, and counts the others. It cuts none but the first.
func (r Result) withFailures(failures ...string) Result {
	if len(failures) == 0 {
		return r
	}

	head := r.Output + "; "
	room := wire.MaxReason - len(head)
	for shown := len(failures); shown > 0; shown-- {
		if text := strings.Join(failures[:shown], "; ") + andMore(len(failures)-shown); len(text) <= room {
			return Result{catalog.Critical, head + text}
		}
	}

	more := andMore(len(failures) - 1)
	return Result{catalog.Critical, head + words.Line(failures[0], max(room-len(more), minShownFailure)) + more}
}

func andMore(count int) string {
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("; and %d more", count)
}

// withResponseTime applies the condition on the response time. The output of a passing check does not
// have the time, because the agent copies every change of an output to the cluster.
func (r Result) withResponseTime(p *catalog.Probe, took time.Duration) Result {
	limit := time.Duration(p.MaxResponseTime)
	if limit == 0 || took <= limit || r.Status == catalog.Critical {
		return r
	}

	roundedUp := (took + time.Millisecond - 1).Truncate(time.Millisecond)
	return r.withFailures(failure("max_response_time", limit.String(), "it took "+roundedUp.String()))
}
