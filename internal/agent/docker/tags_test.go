package docker

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

const router = "traefik.http.routers.api."

func splitPlainly(list string) []string { return strings.Fields(strings.ReplaceAll(list, ",", " ")) }

func TestPlainListsAreSplitAtCommasAndSpaces(t *testing.T) {
	for _, list := range []string{
		"", " a, b\tc,,d\n", "env=prod,v1 zone=a", "empty= a", "(beta release)", "R & D", "firewall.rule=allow,v1",
		"traefik.enable=true,v1", "team=R & D", "note=(beta release)", "either=a| b", "urlprefix-/x blue",
		router + "rule=Host(`a`)&&Path(`/b`),v1",
		router + "entrypoints=web," + router + "middlewares=auth,env=prod",
		router + "entrypoints=web v1",
		router + "middlewares=auth\nv1\n",
		router + "tls=true,v1," + router + "service=api,v2",
		"traefik.http.middlewares.m.headers.customresponseheaders.X-A=b,traefik.enable=true",
		"urlprefix-/a urlprefix-/b v1 env=prod", "urlprefix-/a,weight=3",
	} {
		if got, doubts := splitTags(list); doubts != nil || !slices.Equal(got, splitPlainly(list)) {
			t.Errorf("%q: got %q, with doubts at %v", list, got, doubts)
		}
	}
}

var wholeTags = []string{
	router + "rule=Host(`a`) && PathPrefix(`/api`)",
	router + "rule=Host(`a`)|| Host(`b`)",
	router + "rule=Host(`a`,`b`)",
	router + "rule=Header(`A`, `b c`)",
	router + "rule=! Host(`a`)",
	router + "rule= Host(`a`)",
	router + "rule = Host(`a`)",
	router + "middlewares=limit, auth@file",
	"traefik.http.middlewares.m.ipallowlist.sourcerange=10.0.0.0/8,192.0.2.0/24",
	"traefik.http.middlewares.m.basicauth.users=a:{SHA}eA=,b:{SHA}eQ=",
	router + "rule=Host(`a`)&& Path(`/b`)",
	"traefik.http.middlewares.m.headers.contentSecurityPolicy=default-src 'self'",
	"urlprefix-/x strip=/x",
	"urlprefix-a.test/ redirect=301,https://b.test/",
	router + "rule=Host(`a`) || Host(`b`) || Host(`c`)",
	router + "rule=(Host(`a`) || Host(`b`)) && !( Path(`/c`) )",
	router + "rule=Host(`a`) && PathRegexp(`^/\\(a{1,}  [)] b`)",
	router + `rule=Host("a") && Header("A", "b, c")`,
	router + "middlewares=a@file,b@file,c,d@docker",
	"edge.tcp.routers.db.rule=HostSNI(`a`) || HostSNI(`b`)",
	"traefik.http.middlewares.m.redirectregex.regex=^/a{1,3}$",
	"traefik.http.middlewares.m.buffering.retryExpression=IsNetworkError() && Attempts() < 2",
	"traefik.http.middlewares.m.circuitbreaker.expression=ResponseCodeRatio(500, 600, 0, 600) >= 0.25",
	"traefik.http.middlewares.m.headers.contentSecurityPolicy=default-src 'self'; img-src cdn.test 'self'",
	"urlprefix-/x proto=http",
	"urlprefix-/x proto=grpcs grpcservername=a tlsskipverify=true",
	"urlprefix-/x allow=ip:10.0.0.0/8,ip:fe80::/10 strip=/x",
}

// brokenRules lack a bracket, a quote or an operand. The first item of most is a rule that works.
var brokenRules = []string{
	router + "rule=Host(`a`) || Host(`b`",
	router + "rule=Host(`a`) || Host(`b)",
	router + "rule=Host(`a`) || Host(`b`))",
	router + "rule=Host(`a`) || Host(`b`) ||",
	router + "rule=Host(`a`) & Path(`/b`)",
	router + "rule=Host(`a`",
	router + "rule=",
}

var (
	neighbors  = []string{"v1", "env=prod", "traefik.enable=true", router + "tls=true", "urlprefix-/y"}
	separators = []string{",", " ", ", ", "\n"}
)

func TestARuleStaysWholeAmongOtherTags(t *testing.T) {
	for _, rule := range wholeTags {
		for _, other := range neighbors {
			for _, separator := range separators {
				want := []string{other, rule, other, rule}
				r, err := define("a", map[string]string{"rollcall.tags": strings.Join(want[:3], separator), "rollcall.tag.rule": rule}, endpoint{})
				if err != nil || !slices.Equal(r.Service.Tags, want) {
					t.Errorf("%q apart by %q: got %+v, %v", want, separator, r, err)
				}
			}
		}
	}
}

func TestALineBreakInARuleCountsAsASpace(t *testing.T) {
	got, _ := splitTags(router + "rule=Host(`a`,\n  `b`)\n  && Path(`/c`)\nurlprefix-/x\tstrip=/x\n")
	if want := []string{router + "rule=Host(`a`,`b`) && Path(`/c`)", "urlprefix-/x strip=/x"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestABrokenRuleIsSplitAndSwallowsNoTag(t *testing.T) {
	for _, rule := range brokenRules {
		for _, other := range neighbors {
			for _, separator := range separators {
				list := rule + separator + other
				if got, doubts := splitTags(list); !slices.Equal(got, splitPlainly(list)) || !slices.Contains(doubts, 0) {
					t.Errorf("%q: got %q, with doubts at %v", list, got, doubts)
				}
			}
		}
	}
}

func TestAListThatMayBeCutIsSplitAndNamed(t *testing.T) {
	for _, list := range []string{
		router + "middlewares=auth,v1",
		router + "entryPoints=web,websecure",
		router + "rule=Host(`a`) || Host(`b`",
		"edge.tcp.routers.db.entrypoints=a,b",
		"traefik.http.middlewares.m.headers.accesscontrolallowmethods=GET,PUT",
		"traefik.http.middlewares.m.headers.customresponseheaders.Cache-Control=no-cache, max-age=0",
	} {
		inBubble(t, func(b *bench) {
			b.create("a", "", web, "rollcall.tags="+list)
			b.play("a", "start")

			b.expect(0, "a passing")
			want := splitPlainly(list)
			if got := b.record("a").Service.Tags; !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
			b.expectAmbiguities(fmt.Sprintf("{rollcall.tag a has the separate tags %q and %q}", want[0], want[1]))
		})
	}
}

func TestOwnLabelsOfTagsAreSortedAndLoseTheirLineBreaks(t *testing.T) {
	got := parseTags(map[string]string{"rollcall.tag.b": "rule=Host(`a`)\n  && Path(`/b  c`)\n", "rollcall.tag.a": "x, y", "rollcall.tag.c": ""})
	if want := []string{"x, y", "rule=Host(`a`) && Path(`/b  c`)"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// isCertainCut is a model of where an item may join the one before it. Elsewhere, users have tags that must stay apart.
func isCertainCut(tag string, next item) bool {
	count := func(chars string) (n int) {
		for _, c := range chars {
			n += strings.Count(tag, string(c))
		}
		return n
	}
	return traefikAny.MatchString(tag) && (count("([{") > count(")]}") || strings.ContainsAny(next.text[:1], "&|")) ||
		traefikRule.MatchString(tag) && !strings.HasSuffix(tag, ")") ||
		strings.HasPrefix(tag, "urlprefix-") && !strings.Contains(next.separator, ",") && fabioOption.MatchString(" "+next.text) ||
		mayContinue(tag)(next) && traefikValue.MatchString(next.text)
}

// checkSplit checks that only certain cuts are joined, that nothing is lost, and that the registration does not grow.
func checkSplit(t *testing.T, list string) {
	t.Helper()
	got, doubts := splitTags(list)
	plain, items := splitPlainly(list), listItem.FindAllStringSubmatch(list, -1)
	if !slices.Equal(splitPlainly(strings.Join(got, " ")), plain) || slices.Contains(doubts, len(got)-1) {
		t.Fatalf("%q: got %q, with doubts at %v", list, got, doubts)
	}

	at := 0
	for _, tag := range got {
		n := len(splitPlainly(tag))
		if n > 1 && !isCertainCut(plain[at], item{separator: items[at+1][1], text: plain[at+1]}) {
			t.Fatalf("%q: %q is joined without need", list, tag)
		}
		at += n
	}

	joined, _ := json.Marshal(got)
	if apart, _ := json.Marshal(plain); len(got) > 0 && len(joined) > len(apart) {
		t.Fatalf("%q: %s is longer than %s", list, joined, apart)
	}
}

func TestRandomListsAreJoinedOnlyAtCertainCuts(t *testing.T) {
	words := splitPlainly(strings.Join(slices.Concat(wholeTags, brokenRules, neighbors), " "))
	joints := append([]string{"", "\t", "\v", "\u2028", " ,,  "}, separators...)
	random := rand.New(rand.NewPCG(1, 2))
	for range 3000 {
		var list strings.Builder
		for range random.IntN(8) {
			list.WriteString(words[random.IntN(len(words))] + joints[random.IntN(len(joints))])
		}
		checkSplit(t, list.String())
	}
}

func FuzzAListIsJoinedOnlyAtCertainCuts(f *testing.F) {
	f.Add("a\u00a0b\vc\u0085d\u2028e\xff,f=(")
	for _, rule := range slices.Concat(wholeTags, brokenRules) {
		f.Add(rule + ",v1")
	}
	f.Fuzz(checkSplit)
}
