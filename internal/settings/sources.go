package settings

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/lib/textfile"
	"github.com/rollcall/rollcall/internal/lib/yamlfile"
)

// apply sets the flags that are missing on the command line from the
// environment and from the YAML file, if file is not empty. The error lists all
// wrong values and where each stands.
func apply(flags *pflag.FlagSet, file string) error {
	values, err := readSettings(flags, file)
	if err != nil {
		return exit.WithCode(exit.Usage, err)
	}
	return applyValues(flags, values)
}

func applyValues(flags *pflag.FlagSet, values map[string]fileValue) error {
	var mistakes []error
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Changed && IsSetting(f.Name) {
			mistakes = append(mistakes, applySetting(flags, f, values))
		}
	})
	return exit.WithCode(exit.Usage, errors.Join(mistakes...))
}

// IsSetting reports whether a flag of rollcall server or rollcall dev is also a variable and a key.
func IsSetting(flag string) bool {
	return !slices.Contains([]string{"config", "check-config", "test-notify", "demo", "help"}, flag)
}

// applySetting sets one flag from the environment, else from the values of the
// file.
func applySetting(flags *pflag.FlagSet, f *pflag.Flag, file map[string]fileValue) error {
	if err := flagparse.ApplyVariable(flags, f); err != nil || f.Changed {
		return err
	}
	if value, ok := file[f.Name]; ok {
		if err := flagparse.Set(flags, f, value.text, value.place); err != nil {
			return fmt.Errorf("%s: %w", value.place, err)
		}
	}
	return nil
}

// flagName returns the flag of a key in the file: data-dir for data_dir.
func flagName(key string) string { return strings.ReplaceAll(key, "_", "-") }

// fileValue is a value from the configuration file: its text, as it would stand
// on the command line, and its place, file and line.
type fileValue struct{ text, place string }

func readSettings(flags *pflag.FlagSet, file string) (map[string]fileValue, error) {
	if file == "" {
		return nil, nil
	}
	text, err := textfile.Read(file, yamlfile.MaxSize)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}

	documents, err := yamlfile.Parse(text)
	switch {
	case err != nil:
		return nil, fmt.Errorf("read configuration %w", yamlfile.InFile(file, err))
	case len(documents) == 0:
		return nil, nil
	case len(documents) > 1:
		return nil, fmt.Errorf("read configuration %s:%d: a second YAML document begins with ---: want one", file, documents[1].Line)
	}
	return readMapping(flags, file, documents[0].Root)
}

// securityFiles are the settings that must not be null. Templates write null for a variable that is
// not defined, and the node would then admit every client or speak plain text.
var securityFiles = []string{"secret-file", "tls-cert", "tls-key"}

func readMapping(flags *pflag.FlagSet, file string, mapping *yaml.Node) (map[string]fileValue, error) {
	if mapping.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("%s:%d: want lines of key: value", file, mapping.Line)
	}
	values := make(map[string]fileValue)
	seen := make(map[string]bool)
	var mistakes []error
	for pair := range slices.Chunk(mapping.Content, 2) {
		key, place := pair[0].Value, fmt.Sprintf("%s:%d", file, pair[0].Line)
		name := flagName(key)
		f := flags.Lookup(name)
		text, ok := settingText(f, pair[1])
		switch {
		case !IsSetting(name) || f == nil:
			mistakes = append(mistakes, fmt.Errorf("%s: unknown key %q", place, key))
		case seen[name]:
			mistakes = append(mistakes, fmt.Errorf("%s: key %q appears twice: remove one", place, key))
		case yamlfile.IsNull(pair[1]) && slices.Contains(securityFiles, name):
			mistakes = append(mistakes, fmt.Errorf("%s: %s: want the name of a file; to run without one, remove the key", place, key))
		case yamlfile.IsUnset(pair[1]):
		case yamlfile.IsNull(pair[1]) && f.Value.Type() != receiverKind:
			mistakes = append(mistakes, fmt.Errorf("%s: %s: want %s; for the default, remove the key", place, key, expectedForm(f)))
		case !ok:
			mistakes = append(mistakes, fmt.Errorf("%s: %s: want %s", place, key, expectedForm(f)))
		default:
			values[name] = fileValue{text, place}
		}
		seen[name] = true

		if len(mistakes) == maxMistakes {
			mistakes = append(mistakes, fmt.Errorf("%s: too many mistakes: check that it is the right file", place))
			break
		}
	}
	return values, errors.Join(mistakes...)
}

// maxMistakes limits the errors about one file.
const maxMistakes = 100

// settingText returns the value of a key as it would stand on the command line,
// and whether the value has a form that the flag accepts.
func settingText(f *pflag.Flag, n *yaml.Node) (string, bool) {
	if f != nil && f.Value.Type() == ruleKind && n.Kind != yaml.ScalarNode {
		return formatRules(n)
	}
	if f != nil && f.Value.Type() == receiverKind {
		return formatReceivers(n)
	}
	if f != nil && f.Name == "dashboard-url" && isFalse(n) {
		return "off", true
	}
	return scalarText(n)
}

// isFalse finds the word off also after a tool for YAML 1.1, such as Ansible, has rewritten it as false.
func isFalse(n *yaml.Node) bool {
	on, ok := yamlfile.Bool(n.Value)
	return ok && !on
}

func expectedForm(f *pflag.Flag) string {
	if f.Value.Type() == ruleKind {
		return "a list of rules, each with lines of key: value"
	}
	if f.Value.Type() == receiverKind {
		return "a list of receivers, each with lines of key: value or key: [value, value]"
	}
	return "a value or a list of values"
}

// scalarText returns a scalar, or a list of scalars separated by commas.
func scalarText(n *yaml.Node) (string, bool) {
	var parts []string
	for _, item := range yamlfile.Items(n) {
		if item.Kind != yaml.ScalarNode {
			return "", false
		}
		parts = append(parts, item.Value)
	}
	return strings.Join(parts, ","), true
}
