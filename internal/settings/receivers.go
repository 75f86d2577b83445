package settings

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/internal/lib/yamlfile"
)

// receiverList is the value of the flag --notify. A receiver is a list of key=value separated by
// commas. Semicolons or lines separate receivers, and the flag may be repeated.
type receiverList struct{ specs *[]receivers.Spec }

var _ pflag.SliceValue = receiverList{}

// receiverKind is the flag type of receiverList. In the YAML file such a flag is a list of mappings.
const receiverKind = "receivers"

func (receiverList) Type() string { return receiverKind }

// String hides the secrets.
func (l receiverList) String() string {
	if l.specs == nil {
		return ""
	}
	return receivers.Describe(*l.specs, true)
}

// Set adds receivers. It never fails, because pflag would quote the secrets; the node checks them.
// The file's receivers arrive as JSON, so that their values may have commas.
func (l receiverList) Set(text string) error {
	var specs []receivers.Spec
	if json.Unmarshal([]byte(text), &specs) != nil {
		specs = parseReceivers(text)
	}
	*l.specs = append(*l.specs, specs...)
	return nil
}

// GetSlice, Replace and Append let a reload copy the receivers with their secrets.
func (l receiverList) GetSlice() []string { return []string{encodeReceivers(*l.specs)} }

func (l receiverList) Replace(texts []string) (err error) {
	*l.specs = nil
	for _, text := range texts {
		err = errors.Join(err, l.Set(text))
	}
	return err
}

func (l receiverList) Append(text string) error { return l.Set(text) }

func encodeReceivers(specs []receivers.Spec) string {
	text, _ := json.Marshal(specs) // never fails
	return string(text)
}

func parseReceivers(text string) (specs []receivers.Spec) {
	for receiver := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ';' || r == '\n' }) {
		if strings.TrimSpace(receiver) == "" {
			continue
		}
		var spec receivers.Spec
		for word := range strings.SplitSeq(receiver, ",") {
			key, value, ok := strings.Cut(strings.TrimSpace(word), "=")
			if !ok {
				key = "" // the word may be a part of a secret
			}
			spec = append(spec, [2]string{flagName(key), value})
		}
		specs = append(specs, spec)
	}
	return specs
}

// formatReceivers turns one receiver in YAML, or a list of them, into the text that receiverList.Set parses.
func formatReceivers(n *yaml.Node) (string, bool) {
	specs, ok := readReceivers(n, nil)

	// For these keys null counts as text if that makes valid receivers. Otherwise a file in use would
	// silently lose a password or a recipient, or rename a receiver.
	literal, _ := readReceivers(n, []string{"name", "secret", "to", "helo"})
	if !slices.EqualFunc(specs, literal, slices.Equal) {
		if _, err := receivers.Parse(literal); err == nil {
			specs = literal
		}
	}
	return encodeReceivers(specs), ok
}

// readReceivers leaves out the values that are null, except those of literalKeys. It keeps unknown
// keys and missing values for the node to refuse, and header-file, which holds credentials.
func readReceivers(n *yaml.Node, literalKeys []string) (specs []receivers.Spec, ok bool) {
	for _, item := range yamlfile.Items(n) {
		switch {
		case yamlfile.IsNull(item):
			continue
		case item.Kind == yaml.ScalarNode:
			specs = append(specs, parseReceivers(item.Value)...)
			continue
		case item.Kind != yaml.MappingNode:
			return nil, false
		}

		var spec receivers.Spec
		for name, list := range yamlfile.Pairs(item) {
			key, values := flagName(name.Value), yamlfile.Items(list)
			if len(values) == 0 || slices.ContainsFunc(values, func(v *yaml.Node) bool { return v.Kind != yaml.ScalarNode }) {
				return nil, false
			}
			for _, value := range values {
				if !yamlfile.IsUnset(value) || !receivers.IsKey(key) || key == "header-file" || slices.Contains(literalKeys, key) {
					spec = append(spec, [2]string{key, receiverValue(key, value)})
				}
			}
		}
		specs = append(specs, spec)
	}
	return specs, true
}

// receiverValue returns a value as it would stand on the command line.
func receiverValue(key string, value *yaml.Node) string {
	if on, ok := yamlfile.Bool(value.Value); ok && key == "by-severity" {
		return strconv.FormatBool(on)
	}
	if key == "resolved" && isFalse(value) {
		return "off"
	}
	return value.Value
}

// TestReceivers sends a test message to each receiver, and prints the results. It starts no node.
func (s *Server) TestReceivers(ctx context.Context, out, errOut io.Writer) error {
	list, err := receivers.Parse(s.Node.Notify)
	if err != nil {
		return exit.Usagef("notify: %w", err)
	}
	if len(list) == 0 {
		return exit.Usagef("there is no receiver to test: name the node's file with --config, or a receiver with --notify")
	}
	for _, warning := range receivers.Warnings(s.Node.Notify) {
		fmt.Fprintln(errOut, "warning:", warning)
	}
	for _, r := range list {
		if failure := r.SendTest(ctx, s.Node.NodeID); failure != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", r.Name, failure))
		} else {
			fmt.Fprintf(out, "%s: %s has accepted the test.\n", r.Name, r.Host())
		}
	}
	return err
}
