package docker

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

const tagPrefix = "rollcall.tag." // of the labels that have one tag each

var (
	listItem  = regexp.MustCompile(`([^,\s\v\x{85}\pZ]+)([,\s\v\x{85}\pZ]*)`) // a tag, and the separators after it
	lineBreak = regexp.MustCompile(`\s*\n\s*`)

	// These are the options of Traefik that take a list, the text of a header, and a rule.
	// The first word is left open, because it can be configured.
	traefikList = regexp.MustCompile(`(?i)^[^=]+\.(http|tcp|udp)\.[^=]+\.(entrypoints|middlewares|sans|prefixes|users|sourcerange|excludedips|status|regex|` +
		`\w+(headers|methods|list|types|hosts|encodings))=`)
	traefikText = regexp.MustCompile(`(?i)^([^=]+\.)http\.[^=]+\.(custom\w+headers\.[^=]+|\w+policy|realm)=`)
	traefikRule = regexp.MustCompile(`(?i)^[^=]+\.routers\.[^=]+\.rule(=|$)`)
	fabioOption = regexp.MustCompile(`^(allow|auth|deny|host|prepend|proto|pxyproto|redirect|register|strip|tlsskipverify|weight)=`)
)

// parseTags returns the list in rollcall.tags, and then the tags that have a label of their own.
func parseTags(labels map[string]string) (tags []string, err error) {
	items := listItem.FindAllStringSubmatch(labels["rollcall.tags"], -1)
	for i, item := range items {
		tag, separator := item[1], item[2]
		if i+1 < len(items) && continues(tag, separator, items[i+1][1]) {
			return nil, fmt.Errorf("rollcall.tags is split at commas and spaces, which would cut %.120q before %.40q: give that tag a label of its own, such as %s1=TAG",
				tag, items[i+1][1], tagPrefix)
		}
		tags = append(tags, tag)
	}

	for _, label := range slices.Sorted(maps.Keys(labels)) {
		// YAML's blocks leave line breaks. An empty value lets a container drop a tag of its image.
		if tag := strings.TrimSpace(labels[label]); strings.HasPrefix(label, tagPrefix) && tag != "" {
			tags = append(tags, lineBreak.ReplaceAllString(tag, " "))
		}
	}
	return tags, nil
}

// continues tells whether next looks like the rest of tag. Half of a rule is often a valid rule that
// matches more requests, or lacks its authentication, so a load balancer would not notice the cut.
func continues(tag, separator, next string) bool {
	isOption := strings.Contains(tag, "=")
	count := func(chars string) (n int) {
		for _, c := range chars {
			n += strings.Count(tag, string(c))
		}
		return n
	}

	switch text := traefikText.FindStringSubmatch(tag); {
	case isOption && count("([{") > count(")]}"): // Host(`a`, `b`)
		return true
	case isOption && (strings.ContainsAny(next[:1], "&|") || strings.ContainsAny(tag[len(tag)-1:], "&|")): // Host(`a`) && Path(`/b`)
		return true
	case traefikRule.MatchString(tag) && !strings.HasSuffix(tag, ")"): // rule = Host(`a`)
		return true
	case text != nil: // Cache-Control=no-cache, max-age=0
		return !strings.HasSuffix(tag, "=") && !strings.HasPrefix(next, text[1]) && !strings.Contains(separator, "\n")
	case traefikList.MatchString(tag): // entrypoints=web,websecure
		return strings.Contains(separator, ",") && !strings.Contains(strings.TrimRight(next, "="), "=") && !strings.HasSuffix(tag, "=true")
	default: // urlprefix-/x strip=/x
		return strings.HasPrefix(tag, "urlprefix-") && !strings.Contains(separator, ",") && fabioOption.MatchString(next)
	}
}
