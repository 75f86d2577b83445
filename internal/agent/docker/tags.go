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

	// These are any option of Traefik, and those that take a list, the text of a header, and a rule.
	// The first word is left open, because it can be configured.
	traefikAny  = regexp.MustCompile(`(?i)^[^=]+\.(http|tcp|udp)\.(routers|middlewares|services)\.[^=]+=`)
	traefikList = regexp.MustCompile(`(?i)^[^=]+\.(http|tcp|udp)\.[^=]+\.(entrypoints|middlewares|sans|prefixes|users|sourcerange|excludedips|status|regex|` +
		`\w+(headers|methods|list|types|hosts|encodings))=`)
	traefikText = regexp.MustCompile(`(?i)^([^=]+\.)http\.[^=]+\.(custom\w+headers\.[^=]+|\w+policy|realm)=`)
	traefikRule = regexp.MustCompile(`(?i)^[^=]+\.routers\.[^=]+\.rule(=|$)`)
	fabioOption = regexp.MustCompile(`^(allow|auth|deny|host|prepend|proto|pxyproto|redirect|register|strip|tlsskipverify|weight)=`)

	// traefikValue matches items that nobody would use as tags: auth@file, /path, 'self', a password's hash, a subnet.
	traefikValue = regexp.MustCompile(`@[a-z]+$|^[/']|:[${]|^[\d.:a-f]+/\d+$`)
)

// A cut says whether splitting a list has separated two parts of one tag.
type cut int

const (
	noCut       cut = iota
	possibleCut     // middlewares=auth,v1 may name two middlewares, or one and the tag v1
	certainCut
)

// parseTags returns the list in rollcall.tags, and then the tags that have a label of their own.
func parseTags(labels map[string]string) ([]string, error) {
	tags, cuts := splitTags(labels["rollcall.tags"])
	if i := slices.Index(cuts, certainCut); i >= 0 {
		return nil, fmt.Errorf("rollcall.tags is split at commas and spaces, which would cut %.120q before %.40q: give that tag a label of its own, such as %s1=TAG",
			tags[i], tags[i+1], tagPrefix)
	}

	for _, label := range slices.Sorted(maps.Keys(labels)) {
		// YAML's blocks leave line breaks. An empty value lets a container drop a tag of its image.
		if tag := strings.TrimSpace(labels[label]); strings.HasPrefix(label, tagPrefix) && tag != "" {
			tags = append(tags, lineBreak.ReplaceAllString(tag, " "))
		}
	}
	return tags, nil
}

// splitTags returns the items of a list, and the cut after each but the last.
func splitTags(list string) (tags []string, cuts []cut) {
	items := listItem.FindAllStringSubmatch(list, -1)
	for i, item := range items {
		tags = append(tags, item[1])
		if i+1 < len(items) {
			cuts = append(cuts, judgeCut(item[1], item[2], items[i+1][1]))
		}
	}
	return tags, cuts
}

// judgeCut tells whether next looks like the rest of tag. Half of a rule is often a valid rule that
// matches more requests, or lacks its authentication, so a load balancer would not notice the cut.
func judgeCut(tag, separator, next string) cut {
	count := func(chars string) (n int) {
		for _, c := range chars {
			n += strings.Count(tag, string(c))
		}
		return n
	}
	isTraefik, hasComma := traefikAny.MatchString(tag), strings.Contains(separator, ",")

	switch {
	case isTraefik && count("([{") > count(")]}"), // Host(`a`, `b`)
		isTraefik && strings.ContainsAny(next[:1], "&|"),                                   // Host(`a`) && Path(`/b`)
		traefikRule.MatchString(tag) && !strings.HasSuffix(tag, ")"),                       // rule = Host(`a`)
		strings.HasPrefix(tag, "urlprefix-") && !hasComma && fabioOption.MatchString(next): // urlprefix-/x strip=/x
		return certainCut
	case !takesMore(tag, separator, next):
		return noCut
	case traefikValue.MatchString(next):
		return certainCut
	}
	return possibleCut
}

// takesMore tells whether tag is a header or a list of Traefik that next could continue.
func takesMore(tag, separator, next string) bool {
	if text := traefikText.FindStringSubmatch(tag); text != nil { // Cache-Control=no-cache, max-age=0
		return !strings.HasSuffix(tag, "=") && !strings.HasPrefix(next, text[1]) && !strings.Contains(separator, "\n")
	}
	isOption := strings.Contains(strings.TrimRight(next, "="), "=")
	return traefikList.MatchString(tag) && strings.Contains(separator, ",") && !isOption && !strings.HasSuffix(tag, "=true") // entrypoints=web,websecure
}
