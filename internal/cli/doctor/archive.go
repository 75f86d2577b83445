package doctor

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/internal/secret"
)

// maxBundleBytes limits the files of a bundle together, before compression.
const maxBundleBytes = 64 << 20

// manifest is the first file of a bundle.
type manifest struct {
	MadeAt  time.Time     `json:"made_at"`
	Version string        `json:"version"` // of the command
	Files   []bundleFile  `json:"files"`
	Missing []missingFile `json:"missing"`
	LeftOut string        `json:"left_out"`
	Logs    string        `json:"logs"`
}

type bundleFile struct {
	Name    string `json:"name"`
	About   string `json:"about"`
	Bytes   int    `json:"bytes"`
	content []byte
}

type missingFile struct {
	Name string `json:"name"`
	Why  string `json:"why"`
}

// archive collects the files of a bundle. Its add methods are safe for concurrent use.
type archive struct {
	mu       sync.Mutex
	manifest manifest
	size     int
}

// add adds a file, or notes why it is missing if err is not nil.
func (a *archive) add(name, about string, content []byte, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil && a.size+len(content) > maxBundleBytes {
		err = fmt.Errorf("the bundle would be larger than %d MiB", maxBundleBytes>>20)
	}
	if err != nil {
		a.manifest.Missing = append(a.manifest.Missing, missingFile{name, secret.Redact(err.Error())})
		return
	}
	a.size += len(content)
	a.manifest.Files = append(a.manifest.Files, bundleFile{name, about, len(content), content})
}

func (a *archive) addMissing(name string, why error) { a.add(name, "", nil, why) }

// addJSON is add for a value, from which it removes whatever looks like a credential.
func (a *archive) addJSON(name, about string, value any, err error) {
	content, encoding := json.MarshalIndent(value, "", "  ")
	a.add(name, about, append(jsonString.ReplaceAllFunc(content, redactString), '\n'), cmp.Or(err, encoding))
}

var jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

// redactString redacts a JSON string in its decoded form, since an escape could split a credential.
func redactString(quoted []byte) []byte {
	var text string
	_ = json.Unmarshal(quoted, &text) // it comes from json.Marshal
	quoted, _ = json.Marshal(secret.Redact(text))
	return quoted
}

// write writes a compressed tar archive that unpacks into one directory.
func (a *archive) write(w io.Writer) error {
	m := &a.manifest
	sorting.Func(m.Files, func(a, b bundleFile) int { return cmp.Compare(a.Name, b.Name) })
	sorting.Func(m.Missing, func(a, b missingFile) int { return cmp.Compare(a.Name, b.Name) })
	index, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	compressed := gzip.NewWriter(w)
	files := tar.NewWriter(compressed)
	dir := "rollcall-bundle-" + m.MadeAt.Format("20060102T150405Z") + "/"
	for _, f := range append([]bundleFile{{Name: "manifest.json", content: append(index, '\n')}}, m.Files...) {
		if err := files.WriteHeader(&tar.Header{Name: dir + f.Name, Mode: 0o600, Size: int64(len(f.content)), ModTime: m.MadeAt}); err != nil {
			return err
		}
		if _, err := files.Write(f.content); err != nil {
			return err
		}
	}
	return errors.Join(files.Close(), compressed.Close())
}
