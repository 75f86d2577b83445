package settings

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/lib/yamlfile"
	"github.com/rollcall/rollcall/internal/node/config"
)

// ruleList is the value of the flag --protection: the rules by which leases are
// held when many fall silent at once. A rule is a list of key=value separated by
// commas. Semicolons separate rules, and the flag may be repeated. The node
// checks the values and fills in defaults.
type ruleList struct{ rules *[]config.Protection }

var _ pflag.Value = ruleList{}

// ruleKind is the flag type of ruleList. In the YAML file such a flag is a list of
// mappings.
const ruleKind = "rules"

func (ruleList) Type() string { return ruleKind }

// String returns the rules as they would stand on the command line, without the values
// that the node fills in.
func (l ruleList) String() string {
	if l.rules == nil {
		return ""
	}
	rules := make([]string, len(*l.rules))
	for i := range *l.rules {
		rules[i] = ruleText(&(*l.rules)[i])
	}
	return strings.Join(rules, ";")
}

func ruleText(p *config.Protection) string {
	var words []string
	add := func(given bool, format string, value any) {
		if given {
			words = append(words, fmt.Sprintf(format, value))
		}
	}
	add(p.NS != "", "namespace=%s", p.NS)
	add(p.Service != "", "service=%s", p.Service)
	add(p.Threshold != 0, "threshold=%g", p.Threshold)
	add(p.MinPopulation != 0, "min_population=%d", p.MinPopulation)
	add(p.MaxHold != 0, "max_hold=%v", p.MaxHold)
	add(p.Window != 0, "window=%v", p.Window)
	add(p.Rate != 0, "rate=%g", p.Rate)
	add(p.Fallback, "fallback=%t", p.Fallback)
	return strings.Join(words, ",")
}

// Set parses rules and adds them to the list.
func (l ruleList) Set(text string) error {
	for rule := range strings.SplitSeq(text, ";") {
		p, err := parseRule(rule)
		if err != nil {
			return fmt.Errorf("rule %q: %w", strings.TrimSpace(rule), err)
		}
		*l.rules = append(*l.rules, p)
	}
	return nil
}

func parseRule(text string) (p config.Protection, err error) {
	seen := make(map[string]bool)
	for word := range strings.SplitSeq(text, ",") {
		key, value, ok := strings.Cut(strings.TrimSpace(word), "=")
		if !ok {
			return p, fmt.Errorf("%q: want key=value", word)
		}
		key = strings.ReplaceAll(key, "-", "_")
		if seen[key] {
			return p, fmt.Errorf("%s appears twice: remove one", key)
		}
		seen[key] = true
		if err := setRuleField(&p, key, value); err != nil {
			return p, fmt.Errorf("%s: %w", key, err)
		}
	}
	return p, nil
}

var errUnknownKey = errors.New("want one of namespace, service, threshold, min_population, max_hold, window, rate, fallback")

func setRuleField(p *config.Protection, key, value string) (err error) {
	switch key {
	case "namespace", "ns":
		p.NS = value
	case "service":
		p.Service = value
	case "threshold":
		p.Threshold, err = strconv.ParseFloat(value, 64)
	case "min_population", "min":
		p.MinPopulation, err = strconv.Atoi(value)
	case "max_hold":
		p.MaxHold, err = flagparse.Duration(value)
	case "window":
		p.Window, err = flagparse.Duration(value)
	case "rate":
		p.Rate, err = strconv.ParseFloat(value, 64)
	case "fallback":
		var ok bool
		if p.Fallback, ok = yamlfile.Bool(value); !ok {
			return errors.New("want true or false")
		}
	default:
		err = errUnknownKey
	}
	if wrong, ok := errors.AsType[*strconv.NumError](err); ok {
		if wrong.Func == "Atoi" {
			return flagparse.ErrNotInteger
		}
		return flagparse.ErrNotNumber
	}
	return err
}

// formatRules turns a YAML list of mappings into the text that ruleList.Set parses.
func formatRules(list *yaml.Node) (string, bool) {
	if list.Kind != yaml.SequenceNode || len(list.Content) == 0 {
		return "", false
	}

	var rules []string
	for _, item := range list.Content {
		rule, ok := formatRule(item)
		if !ok {
			return "", false
		}
		rules = append(rules, rule)
	}
	return strings.Join(rules, ";"), true
}

// formatRule leaves out the values that are null. It keeps unknown keys for ruleList.Set to refuse.
func formatRule(item *yaml.Node) (string, bool) {
	if item.Kind != yaml.MappingNode {
		return "", false
	}
	var words []string
	for key, value := range yamlfile.Pairs(item) {
		if value.Kind != yaml.ScalarNode {
			return "", false
		}
		if !yamlfile.IsUnset(value) || !isRuleKey(key.Value) {
			words = append(words, key.Value+"="+value.Value)
		}
	}
	return strings.Join(words, ","), true
}

func isRuleKey(key string) bool {
	return !errors.Is(setRuleField(new(config.Protection), strings.ReplaceAll(key, "-", "_"), ""), errUnknownKey)
}
