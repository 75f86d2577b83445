package manual_test

import (
	"go/ast"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// chain matches code spans that are joined by arrows.
var chain = regexp.MustCompile("`[^`]+`(\\s+→\\s+`[^`]+`)+")

// TestCallChainsFollowTheCode checks each arrow of the call chains in the contributors' guide.
func TestCallChainsFollowTheCode(t *testing.T) {
	text := readText(t, "CONTRIBUTING.md")
	if !chain.MatchString(text) || strings.Contains(chain.ReplaceAllString(text, ""), "→") {
		t.Fatal("CONTRIBUTING.md has no call chain, or an arrow that does not join two code spans")
	}

	for _, mistake := range project(t).checkChains(text) {
		t.Error("CONTRIBUTING.md: " + mistake)
	}
}

func TestBrokenChainsAreFound(t *testing.T) {
	for text, want := range map[string]string{
		"`registry.Renew.apply` → `State.renewBeat` →\n`applyBeat`": "",
		"`registry.Renew.apply` → `State.applyBeat`":                "registry.Renew.apply does not call registry.State.applyBeat",
		"`registry.Renew.apply` → `renewBeat`":                      "no method registry.Renew.renewBeat",
		"`Renew.apply` → `registry.State.renewBeat`":                "no method Renew.apply",
	} {
		if got := strings.Join(project(t).checkChains(text), "\n"); got != want {
			t.Errorf("%q:\n got %q\nwant %q", text, got, want)
		}
	}
}

// checkChains returns the first mistake of each chain in a text. A chain begins with pkg.Type.Method,
// and a shorter name takes its leading parts from the one before it.
func (r *repository) checkChains(text string) (mistakes []string) {
	for _, found := range chain.FindAllString(text, -1) {
		var caller []string
		for span := range strings.SplitSeq(found, "→") {
			callee := strings.Split(strings.Trim(span, "` \n"), ".")
			callee = slices.Concat(caller[:max(0, len(caller)-len(callee))], callee)

			if mistake := r.checkCall(strings.Join(caller, "."), callee); mistake != "" {
				mistakes = append(mistakes, mistake)
				break
			}
			caller = callee
		}
	}
	return mistakes
}

// checkCall compares only the callee's last name with the caller's body, because many calls go through
// an interface. The first method of a chain has no caller.
func (r *repository) checkCall(caller string, callee []string) (mistake string) {
	name := strings.Join(callee, ".")
	if _, declared := r.methods[name]; !declared {
		return "no method " + name
	}
	if caller != "" && !slices.Contains(r.methods[caller], callee[len(callee)-1]) {
		return caller + " does not call " + name
	}
	return ""
}

// selectedNames returns the name after the dot of each selector in a function.
func selectedNames(function *ast.FuncDecl) (names []string) {
	for node := range ast.Preorder(function) {
		if selector, ok := node.(*ast.SelectorExpr); ok {
			names = append(names, selector.Sel.Name)
		}
	}
	return names
}
