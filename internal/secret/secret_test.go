package secret

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

// golden is the secret with the bytes 0 to 31.
const golden = "rcsecret_aaaqeayeaudaocajbifqydiob4ibceqtcqkrmfyydenbwha5dypq_d29776ef"

func mustParse(t testing.TB, secrets ...string) *Keys {
	t.Helper()
	keys, err := Parse([]byte(strings.Join(secrets, "\n")))
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func writeFile(t *testing.T, path string, content []byte) {
	t.Helper()
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

// Running clusters and their clients depend on these values.
func TestDerivedValuesNeverChange(t *testing.T) {
	keys := mustParse(t, golden)
	pin, token, ca := keys.Pin(), keys.AdminTokens()[0], sha256.Sum256(keys.CAPEM())
	for want, got := range map[string][]byte{
		"3a0541e9c48ee297688956446213842a342fbe11":                         pin[:],
		"d88325e41ddbc1d7bd0922120f1e800b53aeeeab5211a9271be17e93b44cb6be": keys.GossipKeys()[0],
		"ba5d6e5ba67e699337d8638443f998830a998ed5d6ed8a9e3ee4c96403fa400a": token.Key[:],
		"0dc736841b3f4ee9a8c22989b36c617e571ed518005bc48faa56b95f876dea66": ca[:],
	} {
		if hex.EncodeToString(got) != want {
			t.Errorf("got %x, want %s", got, want)
		}
	}
	if token.ID != wire.FirstTokenID || token.Pin != pin {
		t.Errorf("%v has pin %x", token, token.Pin)
	}
	rotated := mustParse(t, New(), golden)
	if rotated.Pin() == pin || rotated.AdminTokens()[1] != token || !bytes.Equal(rotated.GossipKeys()[1], keys.GossipKeys()[0]) {
		t.Error("the first secret must sign, and leave the values of the second alone")
	}
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	a, b := New(), New()
	wide := func(order binary.AppendByteOrder) string {
		var content []byte
		for _, r := range "\ufeff" + a + "\r\n" + b + "\r\n" {
			content = order.AppendUint16(content, uint16(r))
		}
		return string(content)
	}
	want := append(mustParse(t, a).CAPEM(), mustParse(t, b).CAPEM()...)
	for name, content := range map[string]string{
		"CRLF":     a + "\r\n" + b + "\r\n",
		"CR":       a + "\r" + b,
		"BOM":      "\ufeff" + a + "\n\ufeff" + b,
		"comments": "# production\n" + a + " # new\n#" + golden + "\n" + b,
		"space":    "\n\n  " + a + "\t\n \n" + b + "\u00a0\n\n",
		"repeated": a + "\n" + b + "\n" + a,
		"UTF-16LE": wide(binary.LittleEndian),
		"UTF-16BE": wide(binary.BigEndian),
	} {
		if keys, err := Parse([]byte(content)); err != nil || !bytes.Equal(keys.CAPEM(), want) {
			t.Errorf("%s: %v, %v", name, keys, err)
		}
	}
}

func TestRefusalsNameTheMistakeButNotTheSecret(t *testing.T) {
	many, mark := golden, golden[12:24]
	for range MaxSecrets {
		many += "\n" + New()
	}
	for want, content := range map[string]string{
		"holds no secret":        "# " + golden,
		"line 1 is not a secret": golden[len(Prefix):],
		"line 3 is too short":    golden + "\r\n\r\n" + golden[:40],
		"too long":               golden + " old",
		"mistyped":               golden[:30] + "0" + golden[31:],
		"a line of its own":      golden + golden,
		"client's token":         wire.TokenPrefix + mark,
		"holds 9 secrets":        many,
		"without a byte order":   strings.Join(strings.Split(golden, ""), "\x00") + "\x00",
		"larger than 64 KiB":     strings.Repeat(golden+"\n", 1000),
	} {
		path := filepath.Join(t.TempDir(), "cluster.secret")
		writeFile(t, path, []byte(content))
		_, err := Load(path)
		if text := fmt.Sprint(err); !strings.Contains(text, want) || !strings.Contains(text, path) || strings.Contains(text, mark) {
			t.Errorf("%s: got %v", want, err)
		}
	}
	for want, path := range map[string]string{
		"in place of the name": golden,
		"is a directory":       t.TempDir(),
		"does not exist":       filepath.Join(t.TempDir(), "missing"),
	} {
		if _, err := Load(path); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), mark) {
			t.Errorf("%s: got %v", want, err)
		}
	}
	for i := range golden {
		typo := []byte(golden)
		typo[i] ^= 1
		if _, err := Parse(typo); err == nil {
			t.Errorf("a typo at %d passed", i)
		}
	}
}

func TestAGroupMayReadTheFileButNotEverybody(t *testing.T) {
	dir := t.TempDir()
	path, link := filepath.Join(dir, "file"), filepath.Join(dir, "link") // Kubernetes mounts links
	writeFile(t, path, []byte(golden))
	if err := os.Symlink(path, link); err != nil {
		t.Fatal(err)
	}
	for mode, want := range map[os.FileMode]string{
		0o400: "<nil>", 0o660: "<nil>", 0o644: "readable by everybody (mode 0644)", 0o602: "writable by everybody",
	} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		if _, err := Load(link); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v: got %v", mode, err)
		}
	}
}

func TestKeysPrintNothingSecret(t *testing.T) {
	keys := mustParse(t, golden)
	type holder struct {
		Exported, unexported *Keys
		value                Keys
	}
	var out bytes.Buffer
	for _, v := range []any{keys, *keys, holder{keys, keys, *keys}, keys.NewPeers(), keys.AdminTokens()} {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%d", "%x"} {
			fmt.Fprintf(&out, verb, v)
		}
		slog.New(slog.NewMultiHandler(slog.NewTextHandler(&out, nil), slog.NewJSONHandler(&out, nil))).Info("", "v", v)
	}
	private := keys.private()[0]
	scalar, err := private.ca.Bytes()
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range [][]byte{private.admin, private.gossip, scalar, []byte(golden)} {
		for _, form := range []string{string(key), fmt.Sprintf("%d", key), hex.EncodeToString(key), base64.StdEncoding.EncodeToString(key)} {
			if strings.Contains(out.String(), form) {
				t.Errorf("%q was printed", form)
			}
		}
	}
	if pin := keys.Pin(); fmt.Sprint(keys) != fmt.Sprintf("rollcall CA %x", pin[:6]) {
		t.Errorf("keys print as %v", keys)
	}
}

func TestParseMode(t *testing.T) {
	for _, mode := range []Mode{Permit, Prefer, Require} {
		if got, err := ParseMode(mode.String()); got != mode || err != nil {
			t.Errorf("%v became %v, %v", mode, got, err)
		}
	}
	if got, err := ParseMode("off"); err == nil || got.AcceptsPlain() {
		t.Errorf("got %v, %v", got, err)
	}
}

func FuzzSecretFile(f *testing.F) {
	f.Add([]byte("\ufeff# comment\r\n"), []byte("\n"))
	f.Add([]byte("\xff\xfe"), []byte("x"))
	f.Fuzz(func(t *testing.T, before, after []byte) {
		keys, err := Parse(bytes.Join([][]byte{before, after}, []byte(golden)))
		if err != nil && strings.Contains(err.Error(), golden[12:24]) {
			t.Errorf("the error quotes the secret: %v", err)
		}
		if err == nil && keys.Pin().IsZero() {
			t.Error("the keys have no pin")
		}
	})
}
