package main

import (
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/secret"
)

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
	if out, errOut := runCLI(t, exitDone, "secret", "new", "--out", path); out+errOut != "" {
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
	if code := runCommandLine([]string{"secret", "new"}, file, io.Discard); code != exitDone {
		t.Fatalf("exit code %d", code)
	}
	loadPrivateSecret(t, file.Name())
}

func TestSecretNewKeepsAFileThatExists(t *testing.T) {
	path, keys := newSecretFile(t)
	if _, errOut := runCLI(t, exitFailed, "secret", "new", "--out", path); !strings.Contains(errOut, "exists") {
		t.Errorf("stderr %q", errOut)
	}
	if loadPrivateSecret(t, path).Pin() != keys.Pin() {
		t.Error("the secret was replaced")
	}
	runCLI(t, exitUsage, "secret", "new", "--out", "")
}

func TestSecretShowPrintsWhatNodesDerive(t *testing.T) {
	path, keys := newSecretFile(t)
	t.Setenv("ROLLCALL_SECRET_FILE", "")
	runCLI(t, exitUsage, "secret", "show", "ca")
	if out, _ := runCLI(t, exitDone, "secret", "show", "ca", "--secret-file", path); out != string(keys.CAPEM()) {
		t.Errorf("the CA is %q", out)
	}
	t.Setenv("ROLLCALL_SECRET_FILE", path)
	if out, _ := runCLI(t, exitDone, "secret", "show", "admin-token"); out != keys.AdminTokens()[0].Text()+"\n" {
		t.Errorf("the token is %q", out)
	}
}
