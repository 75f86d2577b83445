// Package secret derives everything that secures a cluster from one secret: the CA, the
// certificates of the peer and HTTP ports, the gossip key and the first admin token.
// Nodes with the same secret derive the same values without talking to each other.
//
// A file may hold several secrets. All are trusted, and the first one signs. The package
// writes nothing to disk and starts no goroutine: a certificate is renewed when it is
// used. No error quotes a secret, or any other line of a secret file.
package secret

import (
	"crypto/rand"
	"encoding/base32"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/textfile"
)

const (
	// Prefix begins the text of a secret, rcsecret_KEY_CHECKSUM.
	Prefix = "rcsecret_"
	// MaxSecrets is how many secrets a file may hold. Each adds a certificate to every
	// HTTPS handshake.
	MaxSecrets = 8

	maxFileSize = 64 << 10
	keyLength   = 52 // characters for 256 bits
	textLength  = len(Prefix) + keyLength + len("_00000000")

	adviceCreate = "create one with `rollcall secret new --out FILE`"
	adviceCopy   = "copy the file again from where it was created"
)

var keyEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// seed holds the random bits of one secret. It is passed by pointer, because the stack
// trace of a panic prints arguments.
type seed [32]byte

// New returns the text of a new random secret, without a line feed.
func New() string {
	var s seed
	_, _ = rand.Read(s[:]) // never fails
	return s.text()
}

func (s *seed) text() string {
	text := keyEncoding.AppendEncode([]byte(Prefix), s[:])
	return string(fmt.Appendf(text, "_%08x", crc32.ChecksumIEEE(text)))
}

// Load reads a secret file. It refuses a file that every user may read or write. Access
// for a group is allowed, and so is reading on a read-only mount, since containers get
// their secrets in those ways.
func Load(path string) (*Keys, error) {
	if isCredential(path) {
		return nil, errors.New("a secret or a token was given in place of the name of the secret file: save the secret in a file, and give that file's name")
	}
	content, err := readPrivateFile(path)
	if err != nil {
		return nil, fmt.Errorf("secret file %s: %w", path, err)
	}
	keys, err := Parse(content)
	if err != nil {
		return nil, fmt.Errorf("secret file %s: %w", path, err)
	}
	return keys, nil
}

// IsSharedMount reports whether Load accepts the file only because it is mounted read-only.
func IsSharedMount(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o004 != 0 && isMountedReadOnly(path)
}

// isCredential reports whether path names no file and looks like a secret or a token.
func isCredential(path string) bool {
	if len(path) < keyLength || !strings.Contains(path, Prefix) && !strings.HasPrefix(path, wire.TokenPrefix) {
		return false
	}
	_, err := os.Stat(path)
	return err != nil
}

func readPrivateFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, fmt.Errorf("%w: copy it from another node, or for a new cluster %s", os.ErrNotExist, adviceCreate)
	case errors.Is(err, os.ErrPermission):
		return nil, fmt.Errorf("%w: give the file to the user or the group that rollcall runs as", os.ErrPermission)
	case err != nil:
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	switch mode := info.Mode(); {
	case mode.IsDir():
		return nil, errors.New("it is a directory: name the file that holds the secret")
	case runtime.GOOS == "windows" || !mode.IsRegular():
		// The mode says nothing about access on Windows, or about who can read a pipe.
	case mode&0o002 != 0: // a read-only mount protects the file only from this side
		return nil, fmt.Errorf("it is writable by everybody (mode %04o): run chmod 600 on it, or chmod 640 for a group; if it is mounted, do so at its source", mode.Perm())
	case isMountedReadOnly(path):
		// Kubernetes mounts secrets with mode 0644 and Docker with 0444, and chmod fails there.
	case mode&0o004 != 0:
		return nil, fmt.Errorf("it is readable by everybody (mode %04o): run chmod 600 on it, or chmod 640 for a group; in a container, mount it read-only", mode.Perm())
	}
	return io.ReadAll(io.LimitReader(f, maxFileSize+1))
}

// Parse reads the content of a secret file: one secret on each line. It ignores blank
// lines, white space, comments that begin with #, and repetitions of a secret.
func Parse(content []byte) (*Keys, error) {
	if len(content) > maxFileSize {
		return nil, fmt.Errorf("it is larger than %d KiB, so it is not a secret file: %s", maxFileSize>>10, adviceCreate)
	}
	text, err := textfile.Normalize(content)
	if err != nil {
		return nil, err
	}

	var seeds []*seed
	for i, line := range strings.Split(string(text), "\n") {
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		s, err := parseSeed(line)
		if err != nil {
			return nil, fmt.Errorf("line %d %w", i+1, err)
		}
		if !slices.ContainsFunc(seeds, func(other *seed) bool { return *other == *s }) {
			seeds = append(seeds, s)
		}
	}
	switch {
	case len(seeds) == 0:
		return nil, errors.New("it holds no secret: " + adviceCreate)
	case len(seeds) > MaxSecrets:
		return nil, fmt.Errorf("it holds %d secrets, and at most %d are allowed: remove the oldest ones", len(seeds), MaxSecrets)
	}
	return deriveKeys(seeds)
}

// parseSeed reads the text of one secret. Its errors continue the words "line 3".
func parseSeed(text string) (*seed, error) {
	switch {
	case strings.HasPrefix(text, wire.TokenPrefix):
		return nil, errors.New("is a client's token, not a secret: use the file that `rollcall secret new` wrote")
	case !strings.HasPrefix(text, Prefix):
		return nil, fmt.Errorf("is not a secret, since it lacks the prefix %s: %s", Prefix, adviceCreate)
	case strings.Count(text, Prefix) > 1:
		return nil, errors.New("holds several secrets: put each on a line of its own")
	case len(text) < textLength:
		return nil, fmt.Errorf("is too short for a secret (%d of %d characters): %s", len(text), textLength, adviceCopy)
	case len(text) > textLength:
		return nil, fmt.Errorf("is too long for a secret, which has %d characters: begin a comment with #, or %s", textLength, adviceCopy)
	}
	var s seed
	key, _ := keyEncoding.DecodeString(text[len(Prefix):][:keyLength]) // a bad key gives another text below
	copy(s[:], key)
	if s.text() != text {
		return nil, errors.New("is mistyped, since its checksum is wrong: " + adviceCopy)
	}
	return &s, nil
}

// Mode says how a node with a secret treats plain text. A cluster is secured by moving
// all nodes from no secret to Permit, to Prefer and to Require: nodes that are one step
// apart work together. The zero value is Require.
type Mode uint8

// The modes of a node with a secret.
const (
	Require Mode = iota // sends and accepts only encrypted traffic
	Prefer              // sends encrypted traffic, and accepts both
	Permit              // sends plain text, and accepts both
)

// ParseMode reads the name of a mode. The empty text means Require.
func ParseMode(text string) (Mode, error) {
	switch text {
	case "", "require":
		return Require, nil
	case "prefer":
		return Prefer, nil
	case "permit":
		return Permit, nil
	}
	return Require, errors.New("the secret mode must be permit, prefer or require")
}

func (m Mode) String() string {
	switch m {
	case Permit:
		return "permit"
	case Prefer:
		return "prefer"
	}
	return "require"
}

// AcceptsPlain reports whether a node in this mode accepts plain text.
func (m Mode) AcceptsPlain() bool { return m == Permit || m == Prefer }

// SendsPlain reports whether a node in this mode contacts others in plain text.
func (m Mode) SendsPlain() bool { return m == Permit }
