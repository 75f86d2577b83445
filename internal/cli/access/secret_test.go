package access

import (
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/sdk/credentials"
	"github.com/rollcall/rollcall/internal/secret"
)

var rollcall = clitest.Of(Commands)

// loadPrivateSecret returns the keys of a file, which must be its owner's alone.
func loadPrivateSecret(t *testing.T, path string) *secret.Keys {
	t.Helper()
	keys, err := secret.Load(path)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
		t.Fatalf("want mode 0600: %v, %v", info, err)
	}
	return keys
}

// newSecretFile runs rollcall secret new.
func newSecretFile(t *testing.T) (path string, keys *secret.Keys) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "cluster.secret")
	if out, errOut := rollcall.Run(t, exit.Done, "secret", "new", "--out", path); out+errOut != "" {
		t.Errorf("it printed %q and %q", out, errOut)
	}
	return path, loadPrivateSecret(t, path)
}

func TestSecretNewMakesARedirectedFilePrivate(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "cluster.secret"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if err := file.Chmod(0o644); err != nil {
		t.Fatal(err)
	}
	if code := rollcall.Exec([]string{"secret", "new"}, file, io.Discard); code != exit.Done {
		t.Fatalf("exit code %d", code)
	}
	loadPrivateSecret(t, file.Name())
}

func TestSecretNewKeepsAFileThatExists(t *testing.T) {
	path, keys := newSecretFile(t)
	if _, errOut := rollcall.Run(t, exit.Failed, "secret", "new", "--out", path); !strings.Contains(errOut, "exists") {
		t.Errorf("stderr %q", errOut)
	}
	if loadPrivateSecret(t, path).Pin() != keys.Pin() {
		t.Error("the secret was replaced")
	}
	rollcall.Run(t, exit.Usage, "secret", "new", "--out", "")
}

func TestSecretShowPrintsWhatNodesDerive(t *testing.T) {
	path, keys := newSecretFile(t)
	t.Setenv("ROLLCALL_SECRET_FILE", "")
	rollcall.Run(t, exit.Usage, "secret", "show", "ca")
	if out, _ := rollcall.Run(t, exit.Done, "secret", "show", "ca", "--secret-file", path); out != string(keys.CAPEM()) {
		t.Errorf("the CA is %q", out)
	}
	t.Setenv("ROLLCALL_SECRET_FILE", path)
	if out, _ := rollcall.Run(t, exit.Done, "secret", "show", "admin-token"); out != keys.AdminTokens()[0].Text()+"\n" {
		t.Errorf("the token is %q", out)
	}
}

func TestCredentialFilesMayBeUTF16(t *testing.T) {
	secretFile := clitest.WriteFile(t, clitest.AsPowerShellSaves(secret.New()))
	token, _ := rollcall.Run(t, 0, "secret", "show", "admin-token", "--secret-file", secretFile)
	ca, _ := rollcall.Run(t, 0, "secret", "show", "ca", "--secret-file", secretFile)
	config := clientsdk.Config{TokenFile: clitest.WriteFile(t, clitest.AsPowerShellSaves(token)), CACert: clitest.WriteFile(t, clitest.AsPowerShellSaves(ca))}
	if resolved, err := credentials.Of(config); err != nil || resolved.Token() != strings.TrimSpace(token) {
		t.Errorf("the token or the CA was misread: %v", err)
	}
}
