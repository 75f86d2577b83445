// Package dashboard embeds the files of the dashboard, and has the headers with which package
// api serves them. The directory static is the page as browsers get it: there is no build
// step. The directory browser has the tests that run it.
package dashboard

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
)

//go:embed static
var static embed.FS

// policy is the Content-Security-Policy. The page loads and connects only to its own origin,
// only the templates of lit-html become markup, and no other page can frame its buttons.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; img-src 'self' data:; " +
	"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types lit-html"

// mediaTypes has the Content-Type for each extension. Package mime would ask the operating
// system, and browsers refuse a module of a wrong type.
var mediaTypes = map[string]string{
	".html":  "text/html; charset=utf-8",
	".js":    "text/javascript; charset=utf-8",
	".css":   "text/css; charset=utf-8",
	".svg":   "image/svg+xml",
	".woff2": "font/woff2",
}

// plainText is the Content-Type of all other files, such as licences.
const plainText = "text/plain; charset=utf-8"

const pageName = "index.html"

// File is one file of the dashboard.
type File struct {
	Body      []byte // must not be changed
	MediaType string
	ETag      string // the same on all nodes that have the same file
}

// Page returns the HTML page. Its URLs are relative to the root of the node.
func Page() File { return files()[pageName] }

// Find returns a file that the page may load, by its path under static.
func Find(name string) (File, bool) {
	f, ok := files()[name]
	return f, ok && name != pageName
}

// FindGzipped is like Find, but the body is compressed. It finds only scripts and style sheets.
func FindGzipped(name string) (File, bool) {
	f, ok := gzipped()[name]
	return f, ok
}

// SetHeaders sets the headers for caches and for the browser's protections. Browsers ask
// again at each use of a file, so that they keep no module of an older version.
func (f File) SetHeaders(h http.Header) {
	h.Set("Etag", f.ETag)
	h.Set("Cache-Control", "no-cache")
	h.Set("Content-Security-Policy", policy)
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")
}

// files returns all files by name. They take memory only after a browser has asked.
var files = sync.OnceValue(func() map[string]File {
	all := make(map[string]File)
	err := fs.WalkDir(static, "static", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		body, err := static.ReadFile(name)
		all[strings.TrimPrefix(name, "static/")] = newFile(name, body)
		return err
	})
	if err != nil {
		panic("read embedded files: " + err.Error()) // they are part of the program
	}
	return all
})

var gzipped = sync.OnceValue(func() map[string]File {
	all, w := make(map[string]File), gzip.NewWriter(nil)
	for name, f := range files() {
		if ext := path.Ext(name); ext == ".js" || ext == ".css" {
			var body bytes.Buffer
			w.Reset(&body)
			_, _ = w.Write(f.Body) // a Buffer does not fail
			_ = w.Close()
			all[name] = newFile(name, body.Bytes())
		}
	}
	return all
})

func newFile(name string, body []byte) File {
	mediaType, ok := mediaTypes[path.Ext(name)]
	if !ok {
		mediaType = plainText
	}
	sum := sha256.Sum256(body)
	return File{Body: body, MediaType: mediaType, ETag: `"` + base64.RawURLEncoding.EncodeToString(sum[:15]) + `"`}
}
