package docker

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

const tagPrefix = "rollcall.tag." // of the labels that have one tag each

var (
	listItem  = regexp.MustCompile(`([,\s\v\x{85}\pZ]*)([^,\s\v\x{85}\pZ]+)`) // the separators before an item, and the item
	lineBreak = regexp.MustCompile(`\s*\n\s*`)

	// These are any option of Traefik, and those that take a list, the text of a header, and a rule.
	// The first word is left open, because it can be configured.
	traefikAny  = regexp.MustCompile(`(?i)^[^=]+\.(http|tcp|udp)\.(routers|middlewares|services)\.[^=]+=`)
	traefikList = regexp.MustCompile(`(?i)^[^=]+\.(http|tcp|udp)\.[^=]+\.(entrypoints|middlewares|sans|prefixes|users|sourcerange|excludedips|status|regex|` +
		`\w+(headers|methods|list|types|hosts|encodings))=`)
	traefikText = regexp.MustCompile(`(?i)^([^=]+\.)http\.[^=]+\.(custom\w+headers\.[^=]+|\w+policy|realm)=`)
	traefikRule = regexp.MustCompile(`(?i)^[^=]+\.routers\.[^=]+\.rule(=|$)`)

	// traefikValue matches items that nobody would use as tags: auth@file, /path, 'self', a password's hash, a subnet.
	traefikValue = regexp.MustCompile(`@[a-z]+$|^[/']|:[${]|^[\d.:a-f]+/\d+$`)

	leadingOperator  = regexp.MustCompile(`^(&&|\|\||!=|[<>=])`)
	trailingOperator = regexp.MustCompile(`(&&|\|\||[!<>=])$`)

	// These match an item with its joint: an option of Fabio, and what only follows another option.
	fabioOption = regexp.MustCompile(`^ +(allow|auth|deny|host|prepend|proto|pxyproto|redirect|register|strip|tlsskipverify|weight)=`)
	fabioMore   = regexp.MustCompile(`^ +grpcservername=|^,(ip:|https?://)`)
)

// An item is a piece of a list without commas and spaces.
type item struct{ separator, text string }

// isOption tells whether the item begins a tag of Traefik, and so ends the tag before it.
func (it item) isOption() bool {
	return traefikAny.MatchString(it.text) || traefikRule.MatchString(it.text)
}

// withJoint returns the item as the continuation of a tag. The joint is no longer than the "," between two tags
// in JSON, so a registration that fits with its items apart also fits with them joined.
func (it item) withJoint() string {
	switch {
	case len(it.separator) <= len(`","`) && strings.Trim(it.separator, ", ") == "":
		return it.separator + it.text
	case strings.Contains(it.separator, ","):
		return "," + it.text
	}
	return " " + it.text
}

// parseTags returns the list in rollcall.tags, and then the tags that have a label of their own.
func parseTags(labels map[string]string) []string {
	tags, _ := splitTags(labels["rollcall.tags"])
	for _, label := range slices.Sorted(maps.Keys(labels)) {
		// YAML's blocks leave line breaks. An empty value lets a container drop a tag of its image.
		if tag := strings.TrimSpace(labels[label]); strings.HasPrefix(label, tagPrefix) && tag != "" {
			tags = append(tags, lineBreak.ReplaceAllString(tag, " "))
		}
	}
	return tags
}

// splitTags splits a list at commas and spaces, except where that would certainly cut a tag of Traefik or Fabio.
// Half of a rule is often a valid rule that matches more requests, or lacks its authentication, so a load balancer
// would not notice the cut. doubts has the index of each tag that the next one may continue: middlewares=auth,v1
// may name two middlewares, or one and the tag v1.
func splitTags(list string) (tags []string, doubts []int) {
	var items []item
	for _, match := range listItem.FindAllStringSubmatch(list, -1) {
		items = append(items, item{separator: match[1], text: match[2]})
	}

	for len(items) > 0 {
		first, rest := items[0].text, items[1:]
		n, broken := countContinuations(first, rest)

		var tag strings.Builder
		tag.WriteString(first)
		for _, it := range rest[:n] {
			tag.WriteString(it.withJoint())
		}

		if items = rest[n:]; broken || len(items) > 0 && mayContinue(first)(items[0]) {
			doubts = append(doubts, len(tags))
		}
		tags = append(tags, tag.String())
	}
	return tags, doubts
}

// countContinuations returns how many items certainly belong to the tag that begins with first. A broken
// expression gets none: it must not swallow other tags, and its first item may be a rule that works.
func countContinuations(first string, rest []item) (n int, broken bool) {
	switch {
	case len(rest) == 0:
	case strings.HasPrefix(first, "urlprefix-") && fabioOption.MatchString(rest[0].withJoint()): // urlprefix-/x strip=/x
		for n < len(rest) && (fabioOption.MatchString(rest[n].withJoint()) || fabioMore.MatchString(rest[n].withJoint())) {
			n++
		}
	case beginsExpression(first, rest[0].text):
		n = countExpression(first, rest)
		return n, n == 0
	case traefikValue.MatchString(rest[0].text) && mayContinue(first)(rest[0]): // default-src 'self'; img-src 'self'
		continues := mayContinue(first)
		for i := 0; i < len(rest) && continues(rest[i]) && !rest[i].isOption(); i++ {
			if traefikValue.MatchString(rest[i].text) {
				n = i + 1
			}
		}
	}
	return n, false
}

// beginsExpression tells whether first is an option of Traefik whose value does not end before next.
func beginsExpression(first, next string) bool {
	depth := 0
	for _, c := range first {
		depth += nesting(c)
	}
	return traefikAny.MatchString(first) && (depth > 0 || strings.ContainsAny(next[:1], "&|")) || // Host(`a`, `b`), Host(`a`) && Path(`/b`)
		traefikRule.MatchString(first) && !strings.HasSuffix(first, ")") // rule = Host(`a`)
}

func nesting(c rune) int {
	return strings.Count("([{", string(c)) - strings.Count(")]}", string(c))
}

// countExpression returns how many items complete the expression that begins with first, or 0 if they do not.
func countExpression(first string, rest []item) int {
	last, depth, quote := first, 0, rune(0)
	for n := 0; ; n++ {
		for _, c := range last {
			switch {
			case quote == 0 && (c == '`' || c == '"'):
				quote = c
			case quote == 0:
				depth += nesting(c)
			case quote == c:
				quote = 0
			}
		}

		open, dangles := depth != 0 || quote != 0, trailingOperator.MatchString(last)
		hasNext := n < len(rest) && !rest[n].isOption()
		switch {
		case hasNext && (open || !strings.Contains(rest[n].separator, ",") && (dangles || leadingOperator.MatchString(rest[n].text))):
			last = rest[n].text
		case open, dangles, traefikRule.MatchString(first) && !strings.HasSuffix(last, ")"):
			return 0
		default:
			return n
		}
	}
}

// mayContinue returns a test for the items that could continue first, if that is a header or a list of Traefik.
func mayContinue(first string) func(item) bool {
	if text := traefikText.FindStringSubmatch(first); text != nil { // Cache-Control=no-cache, max-age=0
		return func(next item) bool {
			return !strings.HasSuffix(first, "=") && !strings.HasPrefix(next.text, text[1]) && !strings.Contains(next.separator, "\n")
		}
	}

	isList := traefikList.MatchString(first) && !strings.HasSuffix(first, "=true") // entrypoints=web,websecure
	return func(next item) bool {
		return isList && strings.Contains(next.separator, ",") && !strings.Contains(strings.TrimRight(next.text, "="), "=")
	}
}
