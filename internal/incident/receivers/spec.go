package receivers

import (
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/lib/duration"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/webhook"
)

const (
	maxReceivers = 16

	defaultRemind    = 4 * time.Hour // as Alertmanager's repeat_interval
	defaultGroupWait = 3 * time.Second
	defaultPingEvery = time.Minute
	attemptTimeout   = 20 * time.Second

	minText, maxText = 200, 64 << 10 // the range of max-text

	// ping is no format of messages: its URL gets an empty post while alerting works.
	ping notify.Format = "ping"
)

// Spec is a receiver as the configuration has it: keys and values, of which some are secret. A key
// may be repeated.
type Spec [][2]string

var (
	formats = []notify.Format{notify.Slack, notify.Ntfy, notify.Alertmanager, notify.Webhook, notify.Email, ping}
	people  = []notify.Format{notify.Slack, notify.Ntfy, notify.Webhook, notify.Email}
	posts   = []notify.Format{notify.Slack, notify.Ntfy, notify.Alertmanager, notify.Webhook, ping}
	alerts  = formats[:len(formats)-1]

	// options has the formats that take each key.
	options = map[string][]notify.Format{
		"name": formats, "header-file": posts, "label": alerts, "group-wait": alerts, "remind": people,
		"namespace": alerts, "service": alerts, "machine": alerts, "tag": alerts, "cause": alerts, "kind": alerts,
		"id": alerts, "severity": alerts, "by-severity": alerts, "resolved": people,
		"from": {notify.Email}, "to": {notify.Email, notify.Webhook}, "helo": {notify.Email}, "min-firing": {notify.Alertmanager}, "every": {ping},
		"template": {notify.Webhook}, "secret": {notify.Webhook}, "max-text": {notify.Webhook},
	}

	// laterKeys lacks secret, and helo, which may differ between nodes.
	laterKeys = []string{"id", "severity", "by-severity", "resolved", "template", "max-text"}

	causes = []string{wire.IncidentDied, wire.IncidentCritical, wire.IncidentCrashLoop, wire.IncidentMissing}
	kinds  = []string{wire.SubjectMachine, wire.SubjectService, wire.SubjectLock, wire.SubjectJob, wire.SubjectInstance, wire.SubjectNode}

	validName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)
	// plainKey matches a key that errors may quote. Any other may be a piece of a URL.
	plainKey = regexp.MustCompile(`^[a-z-]{1,16}$`)
)

// IsKey reports whether some format of receiver takes a key.
func IsKey(key string) bool {
	return options[key] != nil || slices.Contains(formats, notify.Format(key))
}

func (s Spec) all(key string) (values []string) {
	for _, pair := range s {
		if pair[0] == key {
			values = append(values, pair[1])
		}
	}
	return values
}

// one returns the last value of a key, or "".
func (s Spec) one(key string) string {
	values := append([]string{""}, s.all(key)...)
	return values[len(values)-1]
}

// Describe returns specs in the form of the flag, without their URLs. Unless detailed is set, it also
// hides the names of services, people and files.
func Describe(specs []Spec, detailed bool) string {
	var all []string
	for _, s := range specs {
		var pairs []string
		for _, pair := range s {
			key, value := pair[0], pair[1]
			switch isURL := slices.Contains(formats, notify.Format(key)); {
			case !isURL && options[key] == nil:
				key, value = "(unknown)", "(hidden)"
			case !detailed && key != "name", (isURL || key == "secret") && !strings.HasPrefix(value, "@"), strings.Contains(value, "://"):
				value = "(hidden)"
			}
			pairs = append(pairs, key+"="+value)
		}
		all = append(all, strings.Join(pairs, ","))
	}
	return strings.Join(all, ";")
}

// Receiver is a spec whose values are checked, and whose files are read.
type Receiver struct {
	notify.Receiver

	every   time.Duration     // between two pings
	public  string            // its settings without secrets, which should be the same on all voters
	private map[string]string // its secrets and the contents of its files, by the name under which a change is reported

	described   string // by Describe
	ownTemplate bool   // its template comes from a file

	flaw flaw // see Spec.worstFlaw
}

// Parse checks specs and reads their files. Its errors quote no secret.
func Parse(specs []Spec) (list []*Receiver, err error) {
	if len(specs) > maxReceivers {
		return nil, fmt.Errorf("%d receivers: want at most %d", len(specs), maxReceivers)
	}
	for i, s := range specs {
		r, mistake := s.parse()
		if mistake == nil && slices.ContainsFunc(list, func(other *Receiver) bool { return other.Name == r.Name }) {
			mistake = fmt.Errorf("another receiver is named %s: give each its own name, as in name=ops", r.Name)
		}
		if mistake != nil {
			err = errors.Join(err, fmt.Errorf("receiver %d: %w", i+1, mistake))
			continue
		}
		list = append(list, r)
	}
	return list, err
}

// format returns the one key that names a format, and checks the other keys.
func (s Spec) format() (notify.Format, error) {
	var named []notify.Format
	for _, pair := range s {
		if f := notify.Format(pair[0]); slices.Contains(formats, f) {
			named = append(named, f)
		}
	}
	if len(named) != 1 {
		return "", errors.New("want exactly one of slack, ntfy, alertmanager, webhook, email and ping with its URL, as in slack=@slack.url; semicolons separate receivers")
	}
	for _, pair := range s {
		switch key := pair[0]; {
		case !plainKey.MatchString(key):
			return "", errors.New("want KEY=VALUE between commas; a URL with a comma or a semicolon belongs in a file, as in slack=@slack.url")
		case key != string(named[0]) && !slices.Contains(options[key], named[0]):
			return "", fmt.Errorf("%s takes no key %q", named[0], key)
		case pair[1] == "":
			return "", fmt.Errorf("%s has no value: give it one, or remove the key", key)
		}
	}
	return named[0], nil
}

func (s Spec) parse() (*Receiver, error) {
	if err := s.checkGuesses(); err != nil {
		return nil, err
	}

	format, err := s.format()
	if err != nil {
		return nil, err
	}
	r := &Receiver{private: map[string]string{}, described: Describe([]Spec{s}, true), flaw: s.worstFlaw()}
	r.Receiver = notify.Receiver{
		Name: cmp.Or(s.one("name"), string(format)), Format: format, Timeout: attemptTimeout, RetryPause: time.Second, RefusalPauses: refusalPauses,
		Uniform: s.one("by-severity") == "false", Resolved: notify.Resolved(s.one("resolved")),
		Filter: notify.Filter{
			Namespaces: s.all("namespace"), Services: s.all("service"), Kinds: s.all("kind"),
			IDs: s.all("id"), Machines: s.all("machine"), Tags: s.all("tag"), Causes: s.all("cause"),
			Critical: s.one("severity") != "" && !slices.Contains(s.all("severity"), wire.SeverityWarning),
		},
	}
	r.Labels, err = notify.ParseLabels(s.all("label"))
	if !validName.MatchString(r.Name) {
		err = errors.Join(err, errors.New("name: want [A-Za-z0-9._-]{1,64}"))
	}
	if r.Resolved == notify.ResolvedQuiet && format != notify.Ntfy && format != notify.Webhook {
		err = errors.Join(err, fmt.Errorf("resolved: %s has no quiet messages: use send or off", format))
	}
	err = errors.Join(err, s.checkChoice("cause", causes), s.checkChoice("kind", kinds),
		s.checkChoice("severity", []string{wire.SeverityCritical, wire.SeverityWarning}), s.checkChoice("by-severity", []string{"true", "false"}),
		s.checkChoice("resolved", []string{string(notify.ResolvedSend), string(notify.ResolvedQuiet), string(notify.ResolvedOff)}),
		s.duration("remind", &r.Remind, defaultRemind, time.Minute, 30*24*time.Hour),
		s.duration("group-wait", &r.GroupWait, defaultGroupWait, time.Second, time.Minute),
		s.duration("min-firing", &r.MinFiring, notify.DefaultMinFiring, time.Second, time.Hour),
		s.duration("every", &r.every, defaultPingEvery, time.Second, 24*time.Hour))
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(s.openAddress(r), s.openTemplate(r)); err != nil {
		return nil, fmt.Errorf("%s: %w", format, err)
	}
	// This text must equal the last release's, so that the voters' hashes agree during an upgrade.
	f := &r.Filter
	filter := struct{ a, b, c, d, e, f []string }{f.Namespaces, f.Services, f.Kinds, f.Machines, f.Tags, f.Causes}
	r.public = fmt.Sprint(r.Name, format, r.Host(), filter, r.Labels, r.Remind, r.GroupWait, r.MinFiring, r.every, s.all("to"))
	for _, key := range laterKeys {
		if values := s.all(key); values != nil {
			r.public += fmt.Sprint(key, values)
		}
	}
	return r, nil
}

func (s Spec) openAddress(r *Receiver) (err error) {
	address := s.one(string(r.Format))
	if r.Format == notify.Email {
		m, err := newMailer(address, s.one("from"), s.one("helo"), s.all("to"))
		if err != nil {
			return err
		}
		r.Mailer = m
		r.private["URL"], r.private["sender"] = m.server.String(), m.from+" "+m.helo
		return nil
	}
	target := &webhook.Target{Transport: http.DefaultTransport}
	if target.URL, err = webhook.ParseURL(address); err != nil {
		return err
	}
	if target.URL, err = r.Format.Endpoint(target.URL); err != nil {
		return err
	}
	if file := s.one("header-file"); file != "" {
		if target.Header, err = webhook.ReadHeaders(file); err != nil {
			return err
		}
	}
	r.Target = target
	r.private["URL"], r.private["headers"] = target.URL.String(), fmt.Sprint(target.Header)
	return nil
}

// openTemplate reads the template of a webhook with its values, and checks the keys that depend on it.
func (s Spec) openTemplate(r *Receiver) (err error) {
	t := new(notify.Template)
	if name := s.one("template"); name != "" {
		if t, err = notify.ReadTemplate(name); err != nil {
			return fmt.Errorf("template: %w", err)
		}
		if t.Secret, err = webhook.ReadURL(s.one("secret")); err != nil {
			return fmt.Errorf("secret: %w", err)
		}
		r.Template, t.To, r.ownTemplate = t, s.one("to"), strings.HasPrefix(name, "@")
		r.private["template"], r.private["secret"] = t.Source, t.Secret
		if name == "discord" {
			r.Target.Discord, r.Target.URL.Path = true, webhook.DiscordPath(r.Target.URL.Path, false)
		}
	}
	r.MaxText, _ = strconv.Atoi(s.one("max-text")) // out of range after an error
	switch most := cmp.Or(t.MaxText, maxText); {
	case s.one("max-text") != "" && (r.MaxText < minText || r.MaxText > most):
		return fmt.Errorf("max-text: want a number of bytes from %d to %d", minText, most)
	case t.Uses["to"] && len(s.all("to")) != 1:
		return errors.New("the template needs one value for to, such as Telegram's chat id")
	case t.Uses["secret"] && t.Secret == "":
		return errors.New("the template needs a secret, such as PagerDuty's routing key: give it as secret=@FILE")
	case r.Format == notify.Webhook && !t.Uses["to"] && s.one("to") != "", !t.Uses["secret"] && s.one("secret") != "":
		return errors.New("to and secret are only for a template with ${to} or ${secret}")
	case r.Template != nil && r.Resolved == notify.ResolvedQuiet && !t.Uses["quiet"]:
		return errors.New("resolved: the template has no quiet messages: use send or off")
	case t.PerIncident() && r.Remind != 0 && s.one("remind") != "":
		return errors.New("remind: a template with ${key} gets no reminders: use the pager's escalation")
	case t.PerIncident():
		r.Remind = 0
	}
	return nil
}

func (s Spec) checkChoice(key string, valid []string) error {
	for _, value := range s.all(key) {
		switch {
		case slices.Contains(valid, value):
		case strings.Contains(value, ",") && slices.Contains(listKeys, key):
			return fmt.Errorf("%s: want one of %s; %s", key, strings.Join(valid, ", "), adviceList(key))
		default:
			return fmt.Errorf("%s: want one of %s", key, strings.Join(valid, ", "))
		}
	}
	return nil
}

func (s Spec) duration(key string, field *time.Duration, otherwise, least, most time.Duration) (err error) {
	switch text := s.one(key); {
	case text == "":
		*field = otherwise
	case key == "remind" && (text == "0" || text == "0s"):
	default:
		if *field, err = duration.Parse(text); err != nil || *field < least || *field > most {
			return fmt.Errorf("%s: want a duration from %s to %s", key, words.Duration(least), words.Duration(most))
		}
	}
	return nil
}

// Changes names what [Describe] cannot show of the differences between two lists, such as "the template
// of receiver ops". It quotes no value.
func Changes(before, after []*Receiver) (changes []string) {
	for _, r := range after {
		i := slices.IndexFunc(before, func(old *Receiver) bool { return old.Name == r.Name })
		if i < 0 {
			continue
		}

		known := len(changes)
		for _, part := range slices.Sorted(maps.Keys(r.private)) {
			if r.private[part] != before[i].private[part] {
				changes = append(changes, fmt.Sprintf("the %s of receiver %s", part, r.Name))
			}
		}
		if len(changes) == known && r.public != before[i].public && r.described == before[i].described { // such as a label with a URL
			changes = append(changes, "an option of receiver "+r.Name)
		}
	}
	return changes
}

// fingerprint is the same for lists that differ only in their order and their secrets. It is 0 for none.
func fingerprint(list []*Receiver) (sum uint32) {
	for _, r := range list {
		h := fnv.New32a()
		_, _ = h.Write([]byte(r.public)) // never fails
		sum += h.Sum32()
	}
	return sum
}
