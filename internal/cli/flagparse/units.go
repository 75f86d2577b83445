package flagparse

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/lib/duration"
)

var (
	errNotDuration = errors.New("want a duration with a unit, such as 500ms, 10s, 5m, 1h30m or 7d")
	errNotSize     = errors.New("want a size such as 65536, 512KiB, 100MB or 4GiB")
	ErrNotInteger  = errors.New("want a whole number without separators, such as 10000")
	errNotPercent  = errors.New("want a whole percentage such as 25")
	ErrNotNumber   = errors.New("want a number such as 2 or 0.5")
)

// AcceptUnits lets every duration flag of cmd and its subcommands take days. It also
// replaces the errors of Go's parsers with examples of valid values.
func AcceptUnits(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		AcceptUnits(sub)
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if _, ok := f.Value.(*unitValue); ok {
			return
		}
		switch f.Value.Type() {
		case "duration":
			f.Value = &unitValue{f.Value, duration.ExpandDays, errNotDuration}
			if f.DefValue == "0s" {
				f.DefValue = "0" // the only zero that pflag omits from the help of a custom type
			}
		case "int", "int64", "uint16", "uint64":
			f.Value = &unitValue{f.Value, strings.TrimSpace, ErrNotInteger}
		case "float64":
			f.Value = &unitValue{f.Value, strings.TrimSpace, ErrNotNumber}
		}
	})
}

// AcceptSize lets an integer flag take a size with a unit, such as 4GiB.
func AcceptSize(f *pflag.Flag) { f.Value = &unitValue{f.Value, expandSize, errNotSize} }

// AcceptPercent lets an integer flag take a percent sign.
func AcceptPercent(f *pflag.Flag) {
	f.Value = &unitValue{f.Value, func(text string) string { return strings.TrimRight(text, " %") }, errNotPercent}
}

// unitValue is a flag value that takes more forms than the value it wraps.
type unitValue struct {
	pflag.Value
	expand  func(string) string // rewrites the further forms for the wrapped value
	invalid error
}

func (v *unitValue) Set(text string) error {
	if v.Value.Set(text) == nil {
		return nil
	}
	switch err := v.Value.Set(v.expand(text)); {
	case errors.Is(err, strconv.ErrRange):
		return errors.New("the number is too large")
	case err != nil:
		return v.invalid
	}
	return nil
}

// Duration is time.ParseDuration with the further units d (24 hours) and w (7 days).
func Duration(text string) (time.Duration, error) {
	d, err := duration.Parse(text)
	if err != nil {
		return 0, errNotDuration
	}
	return d, nil
}

// PastTime parses the value of a flag: a time, or a duration before now.
func PastTime(flag, text string, now time.Time) (time.Time, error) {
	if ago, err := Duration(text); err == nil && ago >= 0 {
		return now.Add(-ago), nil
	}
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return time.Time{}, exit.Usagef("%s %q: want a time such as 2026-11-22T10:00:00Z, or a duration such as 10m for ten minutes ago", flag, text)
	}
	return at, nil
}

// FutureTime parses the value of a flag: a time, which is read in zone unless it has an offset, or a duration after now.
func FutureTime(flag, text string, now time.Time, zone *time.Location) (time.Time, error) {
	if ahead, err := Duration(text); err == nil && ahead >= 0 {
		return now.Add(ahead).Truncate(time.Second), nil
	}
	for _, layout := range [...]string{time.RFC3339, time.DateTime, "2006-01-02 15:04"} {
		if at, err := time.ParseInLocation(layout, text, zone); err == nil && at.Unix() > 0 {
			return at, nil
		}
	}
	return time.Time{}, exit.Usagef("%s %q: want a time such as '2027-01-03 02:00' or 2027-01-03T02:00:00Z, or a duration such as 3h for in three hours", flag, text)
}

// sizeWithUnit excludes 1,5GB and 65.536, whose separators mean different things in
// different countries.
var sizeWithUnit = regexp.MustCompile(`^[0-9.]+ ?[A-Za-z]+$`)

// expandSize rewrites a size with a unit as a number of bytes.
func expandSize(text string) string {
	text = strings.TrimSpace(text)
	size, err := humanize.ParseBytes(text)
	if err != nil || !sizeWithUnit.MatchString(text) {
		return text
	}
	return strconv.FormatUint(size, 10)
}
