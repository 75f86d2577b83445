// Package flagparse extends pflag: flags take values from ROLLCALL_ variables, durations take
// days, and sizes take units.
package flagparse

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/pflag"

	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/lib/yamlfile"
)

// VariablePrefix begins the name of every environment variable.
const VariablePrefix = "ROLLCALL_"

// ExpandHome replaces ~ at the beginning of a path by the home directory, as a shell does
// for most arguments but for no file. A directory whose name is ~ is used if it exists.
func ExpandHome(path string) string {
	rest, ok := strings.CutPrefix(path, "~/")
	home, err := os.UserHomeDir()
	if !ok || err != nil {
		return path
	}
	if _, err := os.Stat(path); err == nil {
		return path
	}
	return filepath.Join(home, rest)
}

// Variable returns the environment variable of a flag: ROLLCALL_DATA_DIR
// for data-dir.
func Variable(flag string) string {
	return VariablePrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// ApplyEnvironment sets the named flags from the environment, if they are
// missing on the command line.
func ApplyEnvironment(flags *pflag.FlagSet, names ...string) error {
	var mistakes []error
	for _, name := range names {
		if f := flags.Lookup(name); f != nil && !f.Changed {
			mistakes = append(mistakes, ApplyVariable(flags, f))
		}
	}
	return exit.WithCode(exit.Usage, errors.Join(mistakes...))
}

const sourceAnnotation = "source"

// Source returns the variable or the line of a file that set a flag, or "".
func Source(f *pflag.Flag) string { return cmp.Or(f.Annotations[sourceAnnotation]...) }

// ApplyVariable sets a flag from its environment variable. An empty variable counts as not set.
func ApplyVariable(flags *pflag.FlagSet, f *pflag.Flag) error {
	key := Variable(f.Name)
	if value := os.Getenv(key); value != "" {
		if err := Set(flags, f, value, key); err != nil {
			return fmt.Errorf("environment variable %s: %w", key, err)
		}
	}
	return nil
}

// Set sets a flag to a value that comes from source.
func Set(flags *pflag.FlagSet, f *pflag.Flag, value, source string) error {
	switch f.Value.Type() {
	case "bool":
		on, ok := yamlfile.Bool(value)
		if !ok {
			return fmt.Errorf("%s %q: want true or false", f.Name, value)
		}
		value = strconv.FormatBool(on)
	case "stringSlice": // pflag would read only the first line, and knows no other separator than the comma
		entries := strings.FieldsFunc(value, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
		value = cmp.Or(strings.Join(entries, ","), value)
	}
	if err := flags.Set(f.Name, value); err != nil {
		return err
	}
	return flags.SetAnnotation(f.Name, sourceAnnotation, []string{source})
}
