package incidents

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/lib/textfile"
	"github.com/rollcall/rollcall/internal/lib/yamlfile"
)

// readFile returns the expectations in a file, or in stdin if the name is -, and the place of each.
func readFile(name string, in io.Reader) (list []wire.Expectation, places []string, _ error) {
	if name == "-" {
		name = "standard input"
	} else {
		file, err := os.Open(name)
		if err != nil {
			return nil, nil, err
		}
		defer file.Close()
		in = file
	}
	text, err := textfile.ReadStream(name, in, yamlfile.MaxExpectationsSize)
	if err != nil {
		return nil, nil, err
	}

	items, err := parseItems(text)
	list = make([]wire.Expectation, len(items))
	for i := 0; i < len(items) && err == nil; i++ {
		list[i], err = parseExpectation(items[i])
		places = append(places, fmt.Sprintf("%s: line %d", name, items[i].Line))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", name, err)
	}
	return list, places, nil
}

// parseItems returns the items of the list "expectations". Only [] is an empty list, so that
// --prune deletes nothing because of a file that is empty or cut off after its first line.
func parseItems(text []byte) (items []*yaml.Node, _ error) {
	documents, err := yamlfile.Parse(text)
	if err != nil {
		return nil, err
	}

	const want = `want the key "expectations" with a list, or with [] for none; see rollcall expect --help`
	if len(documents) > 1 {
		return nil, &yamlfile.Error{Line: documents[1].Line, Text: "a second document begins: put all expectations into one list"}
	}
	if len(documents) == 0 || documents[0].Root.Kind != yaml.MappingNode {
		return nil, errors.New(want)
	}

	list := documents[0].Root
	err = forEachKey(list, []string{"expectations"}, func(_ string, value *yaml.Node) error {
		list = value
		return nil
	})
	if err == nil && list.Kind != yaml.SequenceNode {
		err = errorAt(list, want)
	}
	if err != nil {
		return nil, err
	}
	return list.Content, nil
}

// The keys of an expectation. The second line has those of its JSON.
var itemKeys = append(slices.Clone(kinds), "min", "tolerate", "grace", "schedule", "tz", "ttl", "max_duration", "tags", "await_retry",
	"subject", "grace_ms", "ttl_ms", "max_duration_ms", "ns", "created_at", "lock_name")

func parseExpectation(item *yaml.Node) (x wire.Expectation, _ error) {
	subjects, minimum, defaultMin := 0, int64(-1), 0
	var tolerate int64
	err := forEachKey(item, itemKeys, func(key string, value *yaml.Node) (err error) {
		switch key {
		case "min":
			minimum, err = parseCount(key, value)
		case "tolerate":
			tolerate, err = parseCount(key, value)
		case "grace_ms":
			x.GraceMS, err = parseCount(key, value)
		case "grace":
			grace, invalid := flagparse.Duration(value.Value)
			if x.GraceMS = command.CeilMilliseconds(grace); invalid != nil || grace < 0 || grace > wire.MaxGrace {
				err = errorAt(value, "grace %q: want a duration with a unit, such as 90s or 2m, and at most 30d", value.Value)
			}
		case "ttl", "ttl_ms":
			x.TTLMS, err = parseMilliseconds(key, value)
		case "max_duration", "max_duration_ms":
			x.MaxDurationMS, err = parseMilliseconds(key, value)
		case "schedule":
			if x.Schedule = value.Value; x.Schedule == "" {
				err = errorAt(value, `schedule: want one cron expression, such as "0 3 * * *"`)
			}
		case "tz":
			if x.TZ = value.Value; x.TZ == "" {
				err = errorAt(value, "tz: want one time zone, such as Europe/Berlin")
			}
		case wire.SubjectService: // of a job, or else the subject
			if x.Service = value.Value; x.Service == "" {
				err = errorAt(value, "service: want one name; give each name an item of its own")
			}
		case "tags":
			if value.Decode(&x.Tags) != nil {
				err = errorAt(value, "tags: want a list, such as [team-a, prod]")
			}
		case "await_retry":
			var ok bool
			if x.AwaitRetry, ok = yamlfile.Bool(value.Value); !ok && !yamlfile.IsNull(value) {
				err = errorAt(value, "await_retry: want true or false")
			}
		case "ns":
			x.NS = value.Value
		case "lock_name":
			x.LockName = value.Value
		case "created_at":
		case "subject":
			subjects++
			err = forEachKey(value, []string{"kind", "name"}, func(key string, value *yaml.Node) error {
				if key == "kind" {
					x.Subject.Kind = value.Value
				} else {
					x.Subject.Name = value.Value
				}
				return nil
			})
		default:
			named := newExpectation(key, value.Value)
			x.LockName = cmp.Or(x.LockName, named.LockName)
			if subjects, x.Subject, defaultMin = subjects+1, named.Subject, named.Min; value.Value == "" {
				err = errorAt(value, "%s: want one name; give each name an item of its own", key)
			}
		}
		return err
	})
	if x.Service != "" && x.Subject.Kind != wire.SubjectJob {
		named := newExpectation(wire.SubjectService, x.Service)
		subjects, x.Subject, x.Service, defaultMin = subjects+1, named.Subject, "", named.Min
	}
	if x.Subject.Kind == wire.SubjectService && tolerate+x.GraceMS == 0 {
		defaultMin = 1 // also under the key subject, where a service with other values has 0, as in the HTTP API
	}

	x.Min, x.Tolerate = int(minimum), int(tolerate)
	if minimum < 0 {
		x.Min = defaultMin
	}
	if err == nil && subjects != 1 {
		err = subjectError(item, subjects)
	}
	return x, err
}

// subjectError explains an item that has no subject, or several.
func subjectError(item *yaml.Node, subjects int) error {
	for key, value := range yamlfile.Pairs(item) {
		if subjects == 0 && slices.Contains(kinds, key.Value) { // its value is null
			return errorAt(value, "%s: want one name", key.Value)
		}
	}
	return errorAt(item, "want exactly one of service, machine, id, job and lock; each expectation begins with a dash")
}

func parseCount(key string, value *yaml.Node) (int64, error) {
	n, err := strconv.ParseUint(value.Value, 10, 32)
	if err != nil {
		return 0, errorAt(value, "%s %q: want a whole number such as 3", key, value.Value)
	}
	return int64(n), nil
}

// parseMilliseconds reads a duration, whose unit is in its value unless the key ends in _ms.
func parseMilliseconds(key string, value *yaml.Node) (int64, error) {
	text, want := value.Value, "a duration with a unit, such as 90m or 25h"
	if strings.HasSuffix(key, "_ms") {
		text, want = text+"ms", "a number of milliseconds"
	}
	d, err := flagparse.Duration(text)
	if err != nil || d < 0 {
		return 0, errorAt(value, "%s %q: want %s", key, value.Value, want)
	}
	return command.CeilMilliseconds(d), nil
}

// forEachKey calls f for the keys of a mapping that are set. It refuses unknown and repeated ones.
func forEachKey(mapping *yaml.Node, known []string, f func(key string, value *yaml.Node) error) error {
	if mapping.Kind != yaml.MappingNode {
		return errorAt(mapping, "want keys and values, such as %s: NAME", known[0])
	}
	var seen []string
	for pair := range slices.Chunk(mapping.Content, 2) {
		key := pair[0].Value
		switch {
		case !slices.Contains(known, key):
			return errorAt(pair[0], "unknown key %q: want %s", key, strings.Join(known, ", "))
		case slices.Contains(seen, key):
			return errorAt(pair[0], "%s is given twice", key)
		}
		seen = append(seen, key)
		if yamlfile.IsUnset(pair[1]) {
			continue
		}
		if err := f(key, pair[1]); err != nil {
			return err
		}
	}
	return nil
}

func errorAt(n *yaml.Node, format string, args ...any) error {
	return &yamlfile.Error{Line: n.Line, Text: fmt.Sprintf(format, args...)}
}
