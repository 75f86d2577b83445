//go:build deploy && linux

package guides_test

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// A block is a piece of code in a guide.
type block struct{ language, code string }

var (
	fenced = regexp.MustCompile("(?s)```(\\w*)\n(.*?)\n```")
	used   sync.Map // of the blocks that tests have asked for
)

func readBlocks(t *testing.T, guide string) (blocks []block) {
	page, err := os.ReadFile(root + "/docs/guides/" + guide + ".md")
	check(t, err)
	for _, match := range fenced.FindAllStringSubmatch(string(page), -1) {
		blocks = append(blocks, block{match[1], match[2]})
	}
	return blocks
}

// code returns the first block of a guide that has a language and a text, with the site's addresses.
func (s *site) code(guide, language, with string) string {
	s.Helper()
	blocks := readBlocks(s.T, guide)
	i := slices.IndexFunc(blocks, func(b block) bool { return b.language == language && strings.Contains(b.code, with) })
	if i < 0 {
		s.Fatalf("%s.md has no %s block with %q", guide, language, with)
	}
	used.Store(blocks[i], true)
	return strings.NewReplacer("http://127.0.0.1:7700", s.urls[0], "-p 8600", "-p "+s.dnsPort).Replace(blocks[i].code)
}

// program returns a command that runs a block of Go, Python or JavaScript. The files testdata/app.* have the
// functions that the blocks call.
func (s *site) program(guide, language, with string) string {
	s.Helper()
	code := s.code(guide, language, with)
	switch language {
	case "python":
		if !strings.HasPrefix(code, "import") {
			code = "import rollcall\nclient = rollcall.Client()\n" + code
		}
		s.write("main.py", readApp(s.T, "py")+code)
		return python + " -u main.py"
	case "js":
		if !strings.HasPrefix(code, "import") {
			connect, _, _ := strings.Cut(s.code("locks", "js", "connectFromEnv("), "const stop")
			code = connect + code + "\nawait client.close();"
		}
		s.write("main.mjs", readApp(s.T, "js")+code)
		s.run(fmt.Sprintf("mkdir -p node_modules/@rollcall; ln -sfn %[1]s node_modules/@rollcall/client; ln -sfn %[1]s/node_modules/ws node_modules/ws", root+"/clientsdk/js"))
		return "node main.mjs"
	default:
		s.write("block", code)
		return goProgram + ` "$(cat block)"`
	}
}

func readApp(t *testing.T, extension string) string {
	text, err := os.ReadFile("testdata/app." + extension)
	check(t, err)
	return string(text)
}

// goProgram runs the block of Go that its argument quotes. One program has them all, because linking is slow.
var goProgram string

// buildGoProgram returns the path of a program that has the Go blocks of some guides.
func buildGoProgram(t *testing.T, guides ...string) string {
	source := []string{readApp(t, "go"), "var blocks = map[string]func(context.Context, *clientsdk.Client) error{"}
	for _, guide := range guides {
		for _, b := range readBlocks(t, guide) {
			if b.language == "go" {
				source = append(source, fmt.Sprintf("%[1]q: func(ctx context.Context, client *clientsdk.Client) error {\n%[1]s\nreturn nil },", b.code))
			}
		}
	}
	program := t.TempDir() + "/app"
	check(t, os.WriteFile(program+".go", []byte(strings.Join(source, "\n")+"}"), 0o600))
	if out, err := exec.Command("go", "build", "-ldflags=-s", "-o", program, program+".go").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
}
