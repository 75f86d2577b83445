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
