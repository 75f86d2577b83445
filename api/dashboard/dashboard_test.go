package dashboard

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/protocol/apipath"
)

const thirdParty = "third_party/"

func TestThirdPartyFilesHaveTheirChecksums(t *testing.T) {
	listed := make(map[string]bool)
	for line := range strings.Lines(string(files()[thirdParty+"SHA256SUMS"].Body)) {
		want, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
		name = path.Join(thirdParty, name)
		listed[name] = true
		if got := fmt.Sprintf("%x", sha256.Sum256(files()[name].Body)); got != want {
			t.Errorf("%s has the checksum %s, want %s: copy it again from its package", name, got, want)
		}
	}
	if len(listed) == 0 {
		t.Error("SHA256SUMS is missing or empty")
	}
	for name, f := range files() {
		if strings.HasPrefix(name, thirdParty) && f.MediaType != plainText && !listed[name] {
			t.Errorf("add %s to SHA256SUMS", name)
		}
	}
}

// references find the URLs that a file loads, by its extension.
var references = map[string]*regexp.Regexp{
	".html": regexp.MustCompile(`(?:\bsrc|<link\b[^>]*\bhref)=["']?([^"'\s>]+)`),
	".svg":  regexp.MustCompile(`\bhref=["']([^"']+)`),
	".css":  regexp.MustCompile(`(?:url\(\s*["']?|@import\s*["'])([^"')]+)`),
	".js":   regexp.MustCompile(`(?:\b(?:import|export)\b[\w\s{},*$]*\bfrom\s*|\bimport\s*\(?)["']([^"']+)`),
}

var jsDoc = regexp.MustCompile(`(?s)/\*\*.*?\*/`)

// TestFilesLoadOnlyEmbeddedFiles fails for a URL of another host, for an absolute path, which
// would not work under the prefix of a proxy, and for a file that is missing.
func TestFilesLoadOnlyEmbeddedFiles(t *testing.T) {
	checked := 0
	for name, f := range files() {
		pattern := references[path.Ext(name)]
		if pattern == nil {
			continue
		}
		base := path.Dir("/dashboard/" + name)
		if name == pageName {
			base = "/"
		}
		for _, match := range pattern.FindAllSubmatch(jsDoc.ReplaceAll(f.Body, nil), -1) {
			url := string(match[1])
			if strings.HasPrefix(url, "#") || strings.HasPrefix(url, "data:") {
				continue
			}
			checked++
			target, found := Find(strings.TrimPrefix(path.Join(base, url), "/dashboard/"))
			if !found || path.IsAbs(url) || target.MediaType == plainText {
				t.Errorf("%s loads %s: want the relative URL of an embedded file with a type in mediaTypes", name, url)
			}
		}
	}
	if checked < 10 {
		t.Errorf("the patterns found only %d URLs", checked)
	}
}

var apiPath = regexp.MustCompile(`\bv1/[\w/-]*`)

// TestRequestsPassTheProxiesOfOperators holds the scripts against the paths that the manual of 51a477d8 told
// operators to expose. They keep their files, so testdata/exposed.regexp never grows.
func TestRequestsPassTheProxiesOfOperators(t *testing.T) {
	list, err := os.ReadFile("testdata/exposed.regexp")
	if err != nil {
		t.Fatal(err)
	}
	exposed := regexp.MustCompile(strings.TrimSpace(string(list)))

	checked := 0
	for name, f := range files() {
		for _, requested := range apiPath.FindAllString(string(f.Body), -1) {
			if name == "drains.js" && strings.HasPrefix(requested, "v1/drains") { // the page does without them
				continue
			}

			alias := strings.TrimPrefix(apipath.Alias("/"+requested), "/")
			if strings.Contains(string(files()["api.js"].Body), fmt.Sprintf("'%s': '%s'", requested, alias)) {
				requested = alias
			}
			if checked++; !exposed.MatchString("/" + requested) {
				t.Errorf("%s requests %s, which proxies refuse: give it an alias in apipath.Alias and api.js", name, requested)
			}
		}
	}
	if checked < 50 {
		t.Errorf("the pattern found only %d paths", checked)
	}
}
