//go:build e2e

package e2e_test

import (
	"encoding/base32"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/wire"
)

// TestSecretsAndTokensAppearNowhere uses a secret and tokens rightly and wrongly, and
// searches for their keys in all that nodes and commands give out.
func TestSecretsAndTokensAppearNowhere(t *testing.T) {
	t.Parallel()
	s, auditLog := newSecret(t), filepath.Join(t.TempDir(), "audit.log")
	c := startSecured(t, 3, s, "--log-level", "debug", "--audit-log", auditLog)
	service, revoked := c.createToken(t, "--role", "service", "--id", "web-*"), c.createToken(t, "--role", "reader")
	unknown := wire.NewCredential(wire.Pin{}).Text()
	l := &leakSearch{t: t, c: c, secret: s, marks: make(map[string]string)}
	l.mark("the secret", strings.Split(s.text, "_")[1])
	for name, token := range map[string]string{"admin": s.adminToken, "service": service.Token, "revoked": revoked.Token, "unknown": unknown} {
		l.mark("the "+name+" token", strings.Split(token, "_")[2])
	}
	if len(l.findMarks(s.text+service.Token)) != 2 {
		t.Fatal("the search does not find what is there")
	}

	l.searchProcessList(service.Token)
	l.search("token revoke", c.must(t, "token", "revoke", revoked.ID), "")
	l.search("token list", c.must(t, "token", "list", "-o", "json"), service.ID)
	l.search("evict", c.must(t, "evict", "web-1"), "")
	l.search("the certificate", download(t, c[0].endpoint()+wire.PathLeases+"/web-1?consistency=linearizable"), `"evicted_by":"first"`)
	for _, text := range []string{service.Token, revoked.Token, unknown, s.adminToken[:len(s.adminToken)-1], s.text} {
		l.searchAnswers(text)
		l.searchSession(text)
		l.searchCommands(text)
	}

	backup := filepath.Join(t.TempDir(), "backup")
	c.must(t, "cluster", "backup", backup)
	l.search("the backup", readFiles(t, backup), service.ID)
	for _, p := range c {
		l.search("the metrics of "+p.id, download(t, p.endpoint()+wire.PathMetrics), "rollcall_")
	}
	for _, p := range c {
		p.signal(syscall.SIGQUIT)
		eventually(t, patience, p.id+" prints its stacks and ends", p.hasEnded)
		l.search("the log and the stacks of "+p.id, p.log(), "SIGQUIT")
		l.search("the data directory of "+p.id, readFiles(t, p.dir), service.ID)
	}
	l.search("the audit log", readFiles(t, auditLog), revoked.ID)
}

// leakSearch looks for marked keys.
type leakSearch struct {
	t      *testing.T
	c      cluster
	secret secretFile
	marks  map[string]string // from what is searched to its description
}

// mark adds the beginning of a key in each form in which a Go program may write it. The
// beginning is also found in a quotation that is cut short.
func (l *leakSearch) mark(name, text string) {
	key, err := base32.StdEncoding.WithPadding(base32.NoPadding).DecodeString(strings.ToUpper(text))
	if err != nil || len(key) != 32 {
		l.t.Fatalf("%s has a key of %d bytes: %v", name, len(key), err)
	}
	for form, mark := range map[string]string{
		"text":           text[:12],
		"bytes":          string(key[:9]),
		"hex":            hex.EncodeToString(key[:9]),
		"base64":         base64.StdEncoding.EncodeToString(key[:9]),
		"numbers":        strings.Trim(fmt.Sprintf("%d", key[:9]), "[]"),
		"a machine word": fmt.Sprintf("%#x", binary.LittleEndian.Uint64(key)),
		"an argument":    fmt.Sprintf("{%#x, %#x, %#x, %#x, %#x", key[0], key[1], key[2], key[3], key[4]),
	} {
		l.marks[mark] = name + " as " + form
	}
}

func (l *leakSearch) findMarks(text string) (found []string) {
	for mark, name := range l.marks {
		if at := strings.Index(text, mark); at >= 0 {
			found = append(found, fmt.Sprintf("%s: %q", name, text[max(0, at-120):at+len(mark)]))
		}
	}
	return found
}

// search fails the test if text has a mark, or lacks what shows that it is the right text.
func (l *leakSearch) search(where, text, expected string) {
	l.t.Helper()
	for _, found := range l.findMarks(text) {
		l.t.Errorf("%s has %s", where, found)
	}
	if !strings.Contains(text, expected) {
		l.t.Errorf("%s lacks %q: %.300q", where, expected, text)
	}
}

// searchProcessList reads the arguments of the nodes, and of a client that holds web-1.
func (l *leakSearch) searchProcessList(token string) {
	holder := l.c.clientCommand("run", "--id", "web-1", "--ttl", "10m", "--", "sleep", "600")
	holder.Env = append(holder.Env, "ROLLCALL_TOKEN="+token)
	if err := holder.Start(); err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() {
		holder.Process.Kill()
		_ = holder.Wait()
	})
	eventually(l.t, patience, "web-1 is alive", func() bool { return get(l.c[0].endpoint(), wire.PathLeases+"/web-1", nil).ok() })
	list := readFiles(l.t, fmt.Sprintf("/proc/%d/cmdline", holder.Process.Pid))
	for _, p := range l.c {
		list += readFiles(l.t, fmt.Sprintf("/proc/%d/cmdline", p.cmd.Process.Pid))
	}
	l.search("the process list", list, "--audit-log")
}

// searchAnswers sends text where a token belongs, and where people put one by mistake.
func (l *leakSearch) searchAnswers(text string) {
	https, plain := l.c[0].endpoint(), "http://"+l.c[0].http
	for name, request := range map[string]struct {
		method, url string
		header      http.Header
	}{
		"as bearer":        {"PUT", https + wire.PathLeases + "/db-1", bearer(text)},
		"in plain text":    {"GET", plain + wire.PathAlive, bearer(text)},
		"without a scheme": {"GET", https + wire.PathTokens, http.Header{"Authorization": {text}}},
		"in the query":     {"GET", https + wire.PathAlive + "?access_token=" + text, bearer("")},
		"as its own id":    {"DELETE", https + wire.PathTokens + "/" + text, nil},
		"as id, refused":   {"DELETE", https + wire.PathTokens + "/" + text, bearer("")},
	} {
		a := send(l.t.Context(), request.method, request.url, request.header, struct{}{}, nil)
		if a.status < 400 {
			l.t.Errorf("a token %s: %s, want a refusal", name, a)
		}
		l.search("the answer to a token "+name, fmt.Sprintf("%v %#v", a.header, a.problem), "")
	}
}

// searchSession sends text as the token of a first frame. The session stays open, so that
// the stacks of the node show it.
func (l *leakSearch) searchSession(text string) {
	dialer := websocket.Dialer{TLSClientConfig: trustCA(l.t, l.secret.caPEM), Subprotocols: []string{wire.SessionJSON}}
	conn, _, err := dialer.Dial("wss://"+l.c[0].http+wire.PathSession, nil)
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { conn.Close() })
	if err := conn.WriteJSON(map[string]any{"op": wire.OpAuth, "rid": 1, "token": text}); err != nil {
		l.t.Fatal(err)
	}
	conn.SetReadDeadline(time.Now().Add(patience))
	_, frame, err := conn.ReadMessage()
	l.search("the answer to a first frame", fmt.Sprint(string(frame), err), `"op"`)
}

// searchCommands gives text to commands as a token, and in place of the name of a file.
func (l *leakSearch) searchCommands(text string) {
	for _, command := range []struct{ variable, args string }{
		{"ROLLCALL_TOKEN", "evict db-1"},
		{"ROLLCALL_TOKEN", "doctor"},
		{"ROLLCALL_TOKEN", "alive --help"},
		{"ROLLCALL_TOKEN_FILE", "alive"},
		{"ROLLCALL_SECRET_FILE", "secret show ca"},
		{"ROLLCALL_SECRET_FILE", "server --data-dir " + l.t.TempDir()},
	} {
		out, _ := outputOf(l.c.clientCommand(strings.Fields(command.args)...), "ROLLCALL_TOKEN=", command.variable+"="+text)
		l.search("rollcall "+command.args+" with "+command.variable, out, "\n")
	}
}

// readFiles returns the content of a file, or of all files below a directory.
func readFiles(t *testing.T, root string) string {
	t.Helper()
	var all strings.Builder
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		all.Write(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}
