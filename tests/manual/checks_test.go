package manual_test

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A reporter takes a name that does not exist, and says what kind of thing was looked for.
type reporter func(line int, kind, name string)

// check returns the mistakes of all pages, and the exceptions that no page needs.
func (r *repository) check(exceptions []string) []string {
	var mistakes []string
	used := make(map[string]bool)
	for _, name := range slices.Sorted(maps.Keys(r.pages)) {
		p := r.pages[name]
		report := func(line int, kind, name string) {
			used[name] = true
			if !slices.Contains(exceptions, name) {
				mistakes = append(mistakes, fmt.Sprintf("%s:%d: no %s %s", p.path, line, kind, name))
			}
		}
		r.checkLinks(p, report)
		r.checkGoNames(p, report)
		r.checkPaths(p, report)
		r.checkTargets(p, report)
		r.checkCommands(p, report)
		r.checkVariables(p, report)
	}
	for _, name := range exceptions {
		if !used[name] {
			mistakes = append(mistakes, "no page needs the exception "+name)
		}
	}
	return mistakes
}

var (
	link      = regexp.MustCompile(`\]\(([^)\s]+)[^)]*\)|\b(?:src|srcset|href)="([^"]+)"|^\[[^\]]+\]: +(\S+)`)
	heading   = regexp.MustCompile(`^#+ +(.*)`)
	notInSlug = regexp.MustCompile(`\]\([^)]*\)|[^\pL\pN_ -]`)
)

func (r *repository) checkLinks(p *page, report reporter) {
	for _, line := range p.prose {
		for _, m := range link.FindAllStringSubmatch(line.text, -1) {
			target := m[1] + m[2] + m[3]
			if strings.Contains(target, ":") {
				continue // a URL
			}
			file, anchor, _ := strings.Cut(target, "#")
			if file == "" {
				file = path.Base(p.path)
			}
			file = path.Join(path.Dir(p.path), file)
			if !r.paths[file] {
				report(line.line, "file", target)
			} else if to := r.pages[file]; to != nil && anchor != "" && !anchors(to)[anchor] {
				report(line.line, "heading", target)
			}
		}
	}
}

// anchors returns the anchors that GitHub gives to the headings of a page.
func anchors(p *page) map[string]bool {
	all := make(map[string]bool)
	for _, line := range p.prose {
		if !heading.MatchString(line.text) {
			continue
		}
		title := strings.TrimSpace(heading.FindStringSubmatch(p.lines[line.line-1])[1])
		slug := strings.ReplaceAll(notInSlug.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
		anchor := slug
		for n := 1; all[anchor]; n++ {
			anchor = fmt.Sprintf("%s-%d", slug, n)
		}
		all[anchor] = true
	}
	return all
}

var (
	// goName matches Name, *pkg.Name, Type.Method(args) and Type{}.
	goName    = regexp.MustCompile(`^[*&]?([A-Za-z][A-Za-z0-9]*(?:\.[A-Za-z][A-Za-z0-9]*)*)(?:$|[({])`)
	mixedCase = regexp.MustCompile(`[a-z.][0-9]*[A-Z]|[A-Z][0-9]*[a-z]`)
	testName  = regexp.MustCompile(`^Test[A-Z]\w*`)
)

// checkGoNames checks each span that is a name in mixed case. A test must be in the package
// that the page last named before it.
func (r *repository) checkGoNames(p *page, report reporter) {
	dir := ""
	for _, span := range p.spans {
		if p.listsAsRemoved(span) {
			continue
		}
		if r.tests[span.text] != nil {
			dir = span.text
		}
		if test := testName.FindString(span.text); test != "" && dir != "" {
			if !slices.Contains(r.tests[dir], test) {
				report(span.line, "test in "+dir+" named", test)
			}
			continue
		}
		m := goName.FindStringSubmatch(span.text)
		if m == nil || !mixedCase.MatchString(m[1]) {
			continue
		}
		// In lease.Valid, a variable stands for its type.
		if name := m[1]; !r.names[name] && !r.names[strings.ToUpper(name[:1])+name[1:]] {
			report(span.line, "Go name", name)
		}
	}
}

var (
	pathWord    = regexp.MustCompile(`^[\w.*-]+(/[\w.*-]+)*/?$`)
	placeholder = regexp.MustCompile(`/(\.\.\.|[A-Z]+(_test)?(\.go|\.md)?)(/.*)?$|/$`)
	sourceFile  = regexp.MustCompile(`\w\.(go|md)$`)
)

// checkPaths checks each word of a span or a command line that begins with a directory at the
// top of the repository. The name of a Go or Markdown file may lack leading directories.
func (r *repository) checkPaths(p *page, report reporter) {
	for _, code := range slices.Concat(p.spans, p.shell) {
		for _, word := range slices.Concat(commands(code.text)...) {
			name := strings.TrimPrefix(strings.TrimPrefix(word, "github.com/rollcall/rollcall/"), "./")
			if !pathWord.MatchString(name) || strings.HasPrefix(name, "..") || name[0] == '_' {
				continue
			}
			top, _, nested := strings.Cut(name, "/")
			name = placeholder.ReplaceAllString(name, "")
			if rooted := nested && r.paths[top]; (rooted || sourceFile.MatchString(name)) && !r.hasPath(name, rooted) {
				report(code.line, "path", word)
			}
		}
	}
}

func (r *repository) hasPath(pattern string, rooted bool) bool {
	if r.paths[pattern] {
		return true
	}
	for name := range r.paths {
		if matched, _ := path.Match(pattern, name); matched || !rooted && strings.HasSuffix(name, "/"+pattern) {
			return true
		}
	}
	return false
}

var lowerWord = regexp.MustCompile(`^[a-z][a-z0-9-]*$`)

func (r *repository) checkTargets(p *page, report reporter) {
	for _, code := range slices.Concat(p.spans, p.shell) {
		for _, words := range commands(code.text) {
			for _, word := range words[1:] {
				if words[0] == "make" && lowerWord.MatchString(word) && !r.targets[word] {
					report(code.line, "make target", word)
				}
			}
		}
	}
}
