package notify

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/internal/lib/textfile"
)

//go:embed templates/*.json
var shipped embed.FS

// shippedText has the longest text of each shipped template. Telegram's 4,096 characters include the title and the link.
var shippedText = map[string]int{"discord": maxMessage, "teams": maxMessage, "pagerduty": maxMessage, "telegram": 2700}

var (
	placeholder = regexp.MustCompile(`\$\{[\w|]*\}?`)
	valueNames  = []string{"title", "text", "link", "severity", "warning", "resolved", "quiet", "to", "secret", "key", "subject"}
	// lookalike matches an action of Go's templates, and one of valueNames as $text, $(text), {text} or {{ text }}.
	lookalike = regexp.MustCompile(`(?i)\{\{-? *(\.|range |if |template )|(\$\(?|\{ *\$?)(` + strings.Join(valueNames, "|") + `)\b`)
	// escapers has the suffixes of placeholders. Without one, the title and the text get plainEscaper.
	escapers     = map[string]*strings.Replacer{"": verbatim, "html": slackEscaper, "code": strings.NewReplacer("`", "'")}
	plainEscaper = strings.NewReplacer("://", ":\u2060//", "{{", "{\u2060{\u2060")
)

// Template is the body of a webhook: a JSON document with placeholders in its strings. They are replaced
// after it is decoded, so no value can change its structure. docs/reference/receivers.md has the syntax.
type Template struct {
	Source     string
	MaxText    int // the vendor's limit; 0 for a file
	To, Secret string
	Uses       map[string]bool // the names of its values

	document any
}

// ReadTemplate returns a shipped template, or reads one if name is @FILE.
func ReadTemplate(name string) (*Template, error) {
	source, err := shipped.ReadFile("templates/" + name + ".json")
	if path, ok := strings.CutPrefix(name, "@"); ok && !strings.Contains(path, "://") { // an error would quote a URL
		source, err = textfile.Read(path, maxMail)
	} else if err != nil {
		err = errors.New("want discord, teams, telegram, pagerduty or @FILE")
	}
	if err != nil {
		return nil, err
	}
	t := &Template{Source: string(source), MaxText: shippedText[name], Uses: map[string]bool{}}
	if offset, err := t.parse(source); err != nil {
		return nil, fmt.Errorf("%s: line %d: %w", strings.TrimPrefix(name, "@"), 1+bytes.Count(source[:max(0, offset)], []byte("\n")), err)
	}
	return t, nil
}

// parse returns a mistake with its offset.
func (t *Template) parse(source []byte) (offset int, err error) {
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(source, new(json.RawMessage))); ok {
		return int(syntax.Offset) - 1, fmt.Errorf(`%w: want JSON with placeholders inside its strings, as in {"text": "${text}"}`, syntax)
	}
	decoder := json.NewDecoder(bytes.NewReader(source))
	decoder.UseNumber()
	err = decoder.Decode(&t.document)
	expand(t.document, func(written, name, escape string) string {
		if t.Uses[name] = true; !slices.Contains(valueNames, name) || escapers[escape] == nil {
			offset, err = bytes.Index(source, []byte(written)), fmt.Errorf(`%s: want ${NAME}, ${NAME|html}, ${NAME|code} or {"$if": "NAME", "then": …, "else": …}, with one of %s`,
				written, strings.Join(valueNames, ", "))
		}
		return ""
	})
	return offset, err
}

// expand returns a node with its values, and false if a condition leaves it out. It visits both branches
// of a condition, and passes a malformed placeholder or condition to value without a name.
func expand(node any, value func(written, name, escape string) string) (result any, ok bool) {
	switch node := node.(type) {
	case string:
		return placeholder.ReplaceAllStringFunc(node, func(written string) string {
			inner, closed := strings.CutSuffix(written[len("${"):], "}")
			name, escape, _ := strings.Cut(inner, "|")
			if !closed {
				name = ""
			}
			return value(written, name, escape)
		}), true
	case []any:
		list := []any{}
		for _, element := range node {
			if element, ok = expand(element, value); ok {
				list = append(list, element)
			}
		}
		return list, true
	case map[string]any:
		object := map[string]any{}
		condition, isCondition := node["$if"]
		for key, member := range node {
			if isCondition && key != "$if" && key != "then" && key != "else" {
				value(`"`+key+`"`, "", "")
			} else if member, ok = expand(member, value); ok {
				object[key] = member
			}
		}
		if name, _ := condition.(string); !isCondition {
			return object, true
		} else if result, ok = object["else"]; value(`"`+cmp.Or(name, "$if")+`"`, name, "") != "" {
			result, ok = object["then"]
		}
		return result, ok
	}
	return node, true
}

// Warning says why the messages are probably not what the author meant, or returns "". It quotes
// nothing of the template, which may have a key in it.
func (t *Template) Warning() string {
	const cure = "write ${title} and ${text}, or ${link}, ${severity} or ${subject}"

	var faults []string
	if !slices.ContainsFunc(valueNames, func(name string) bool { return t.Uses[name] && name != "to" && name != "secret" }) {
		faults = append(faults, "has no placeholder for the alert, so every message is the same")
	}
	rest := placeholder.ReplaceAllString(t.Source, "")
	if at := lookalike.FindStringIndex(rest); at != nil {
		faults = append(faults, fmt.Sprintf("has a placeholder of another syntax in line %d, which is sent as it is", 1+strings.Count(rest[:at[0]], "\n")))
	}

	if len(faults) == 0 {
		return ""
	}
	return strings.Join(faults, ", and ") + ": " + cure
}

// Hash is the same for templates that differ only in their layout. It is too short to confirm a
// guess of a key in the template.
func (t *Template) Hash() uint16 {
	canonical, _ := json.Marshal(t.document) // it was decoded from JSON
	sum := sha256.Sum256(canonical)
	return binary.BigEndian.Uint16(sum[:])
}

// PerIncident reports whether each incident gets requests of its own. The template may be nil.
func (t *Template) PerIncident() bool { return t != nil && t.Uses["key"] }

// templateRequest fills the template. key and subject are empty unless it is PerIncident.
func (r *Receiver) templateRequest(m message, key, subject string) request {
	truth := map[bool]string{true: "true"}
	values := map[string]string{
		"title": m.title, "link": m.link, "severity": m.severity,
		"warning": truth[m.warning], "resolved": truth[!m.trouble], "quiet": truth[m.quiet],
		"to": r.Template.To, "secret": r.Template.Secret, "key": key, "subject": disarm(subject),
	}
	body, _ := expand(r.Template.document, func(_, name, escape string) string {
		escaper := escapers[escape]
		if escape == "" && (name == "title" || name == "text") {
			escaper = plainEscaper
		}
		if name == "text" {
			return m.fit(cmp.Or(r.MaxText, r.Template.MaxText, maxMessage), escaper)
		}
		return escaper.Replace(values[name])
	})
	q := jsonRequest(body)
	q.secret = r.Template.Secret
	return q
}
