package main

import (
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestPagesShowTheHelpAsItIsWritten(t *testing.T) {
	dir := t.TempDir()
	if err := writeManual(dir, "v1.2.3", time.Date(2020, time.March, 1, 0, 0, 0, 0, time.UTC)); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ page, want string }{
		{"rollcall", `"Mar 2020" "rollcall v1.2.3"`},
		{"rollcall", "ROLLCALL_TOKEN_FILE"},
		{"rollcall-server", ".TP\n" + `\fB--node-id\fP="HOSTNAME"`},
		{"rollcall-server", "[A-Za-z0-9._-]{1,64}"},
		{"rollcall-token-create", "--role"},
	} {
		if page := readPage(t, filepath.Join(dir, "man", tt.page+".1.gz")); !strings.Contains(page, tt.want) {
			t.Errorf("%s lacks %s:\n%s", tt.page, tt.want, page)
		}
	}
}

func TestMarkupIsEscapedOutsideCode(t *testing.T) {
	got := escapeMarkdown("web-* and <id>\n\tsource <(rollcall completion bash)\n")
	if want := "web-\\* and \\<id\\>\n\tsource <(rollcall completion bash)\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func readPage(t *testing.T, path string) string {
	t.Helper()
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	reader, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(reader)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
