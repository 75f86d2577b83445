package probe

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/textfile"
)

// maxSecretBytes limits the file with the value of a header.
const maxSecretBytes = 16 << 10

// headerFile is a header whose value is in a file of the directory of secrets.
type headerFile struct {
	header, file string
	prefix       string // of the value
	key, item    string // see KeyError
}

func (f headerFile) mistake(err error) error { return &KeyError{Key: f.key, Item: f.item, Err: err} }

func headerFilesOf(p *catalog.Probe) (files []headerFile) {
	for _, header := range slices.Sorted(maps.Keys(p.HeaderFiles)) {
		files = append(files, headerFile{header: header, file: p.HeaderFiles[header], key: "header_files", item: header})
	}
	if p.BearerTokenFile != "" {
		files = append(files, headerFile{header: "Authorization", file: p.BearerTokenFile, prefix: "Bearer ", key: "bearer_token_file"})
	}
	return files
}

func validateHeaderFiles(p *catalog.Probe) error {
	if len(p.HeaderFiles) > maxItems {
		return &KeyError{Key: "header_files", Err: fmt.Errorf("want at most %d headers", maxItems)}
	}

	taken := make(map[string]bool)
	for header := range p.Header {
		taken[http.CanonicalHeaderKey(header)] = true
	}

	for _, f := range headerFilesOf(p) {
		header := http.CanonicalHeaderKey(f.header)
		switch {
		case !httpguts.ValidHeaderFieldName(header):
			return f.mistake(errors.New("want the name of a header as each key, such as X-Api-Key"))
		case taken[header]:
			return f.mistake(fmt.Errorf("the check sets the header %s twice: remove one", header))
		case !filepath.IsLocal(f.file):
			return f.mistake(errors.New("want the name of a file in the agent's --secrets-dir, without that directory"))
		}
		taken[header] = true
	}
	return nil
}

// CheckSecrets returns an error if a valid probe could not read its secrets from dir now.
func CheckSecrets(dir string, p *catalog.Probe) error {
	_, err := readSecrets(dir, p)
	return err
}

// secretHeaders has the headers that one probe has read from files.
type secretHeaders map[string]string

// readSecrets opens the directory anew, because tools rotate secrets by replacing a link to it.
func readSecrets(dir string, p *catalog.Probe) (secretHeaders, error) {
	files := headerFilesOf(p)
	if len(files) == 0 {
		return nil, nil
	}
	if dir == "" {
		return nil, files[0].mistake(errors.New("start the agent with --secrets-dir, and name the directory that has the file"))
	}

	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, files[0].mistake(fmt.Errorf("cannot open the agent's --secrets-dir: %w; create it, and let the agent's user read it", withoutPath(err)))
	}
	defer root.Close()

	secrets := make(secretHeaders)
	for _, f := range files {
		value, err := readSecret(root, f.file)
		if err != nil {
			return nil, f.mistake(err)
		}
		secrets[f.header] = f.prefix + strings.TrimPrefix(value, f.prefix)
	}
	return secrets, nil
}

// readSecret returns the one line of a file. Its errors quote neither the content nor the name, since
// people write the secret itself in place of the name.
func readSecret(root *os.Root, name string) (string, error) {
	info, err := root.Stat(name)
	if err != nil {
		return "", explainUnreadable(err)
	}
	if !info.Mode().IsRegular() { // opening a pipe would block
		return "", errors.New("want the name of a regular file in --secrets-dir")
	}

	file, err := root.Open(name)
	if err != nil {
		return "", explainUnreadable(err)
	}
	defer file.Close()

	content, err := textfile.ReadStream("the file", file, maxSecretBytes)
	if err != nil {
		return "", withoutPath(err)
	}

	value := strings.TrimSpace(string(content))
	if value == "" || !httpguts.ValidHeaderFieldValue(value) {
		return "", errors.New("the file is empty, or has several lines or control characters: write only the secret into it")
	}
	return value, nil
}

func explainUnreadable(err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return errors.New("--secrets-dir has no such file: create it, or correct the name")
	case errors.Is(err, fs.ErrPermission):
		return errors.New("the agent may not read the file in --secrets-dir: let its user read it")
	}
	return fmt.Errorf("cannot read the file: %w; a link must be relative, and stay within --secrets-dir", withoutPath(err))
}

func withoutPath(err error) error {
	if wrapped, ok := errors.AsType[*fs.PathError](err); ok {
		return wrapped.Err
	}
	return err
}

// addTo returns a copy of header that also has the secrets.
func (s secretHeaders) addTo(header http.Header) http.Header {
	all := make(http.Header)
	maps.Copy(all, header)
	for name, value := range s {
		all.Set(name, value)
	}
	return all
}

// hide masks the secrets in a text, however short they are.
func (s secretHeaders) hide(text string) string {
	var forms []string
	for _, value := range s {
		for _, secret := range []string{value, lastWord(value)} {
			quoted := strconv.Quote(secret) // as in the errors of net/http
			forms = append(forms, secret, quoted[1:len(quoted)-1], url.QueryEscape(secret), url.PathEscape(secret))
		}
	}
	return maskAll(text, forms)
}
