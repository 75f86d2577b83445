package docker

import (
	"fmt"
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
		if got, err := parseTags(map[string]string{"rollcall.tags": list}); err != nil || !slices.Equal(got, splitPlainly(list)) {
			t.Errorf("%q: got %q, %v", list, got, err)
		}
		if _, cuts := splitTags(list); slices.Contains(cuts, possibleCut) {
			t.Errorf("%q is taken for ambiguous", list)
		}
	}
}

func TestARuleIsRefusedInAListAndArrivesWholeInItsOwnLabel(t *testing.T) {
	for _, rule := range []string{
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
	} {
		if got, err := parseTags(map[string]string{"rollcall.tags": "v1," + rule}); err == nil || !strings.Contains(err.Error(), "rollcall.tag.1=TAG") {
			t.Errorf("%s in a list: got %q, %v", rule, got, err)
		}

		r, err := define("a", map[string]string{"rollcall.tags": "v1", "rollcall.tag.rule": rule}, endpoint{})
		if err != nil || !slices.Equal(r.Service.Tags, []string{"v1", rule}) {
			t.Errorf("%s alone: got %+v, %v", rule, r, err)
		}
	}
}

func TestAListThatMayBeCutIsSplitAndNamed(t *testing.T) {
	for _, list := range []string{
		router + "middlewares=auth,v1",
		router + "entryPoints=web,websecure",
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
	got, err := parseTags(map[string]string{"rollcall.tag.b": "rule=Host(`a`)\n  && Path(`/b  c`)\n", "rollcall.tag.a": "x, y", "rollcall.tag.c": ""})
	if want := []string{"x, y", "rule=Host(`a`) && Path(`/b  c`)"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func FuzzAListIsSplitPlainlyOrRefused(f *testing.F) {
	f.Add("a\u00a0b\vc\u0085d\u2028e\xff,f=(")
	f.Fuzz(func(t *testing.T, list string) {
		if got, err := parseTags(map[string]string{"rollcall.tags": list}); err == nil && !slices.Equal(got, splitPlainly(list)) {
			t.Errorf("got %q", got)
		}
	})
}
