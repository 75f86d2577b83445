package settings

import (
	"crypto/sha256"
	"os"
	"slices"

	"github.com/rollcall/rollcall/internal/incident/receivers"
	"github.com/rollcall/rollcall/internal/lib/textfile"
)

// fileContents is what the files that the settings name had at one time. A reload compares it,
// because such a setting changes while its text stays the same.
type fileContents struct {
	receivers               []*receivers.Receiver
	secret, tlsCert, tlsKey [sha256.Size]byte
}

// readFiles reads the files of some receivers, and the others at the paths with which the server started,
// because it keeps using those. It ignores mistakes, which the checks of a start and of a reload report.
func (s *Server) readFiles(specs []receivers.Spec) fileContents {
	cfg := s.NodeConfig()
	list, _ := receivers.Parse(specs)
	return fileContents{
		receivers: list,
		secret:    hashFile(cfg.Security.SecretFile), tlsCert: hashFile(cfg.Security.TLSCert), tlsKey: hashFile(cfg.Security.TLSKey),
	}
}

func hashFile(path string) (sum [sha256.Size]byte) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		return sum
	}
	content, _ := textfile.Read(path, textfile.MaxSize)
	return sha256.Sum256(content)
}

// compareFiles adds the files whose contents have changed to the result of a reload.
func (r *Reloader) compareFiles(now fileContents, result *Reloaded) {
	for _, change := range receivers.Changes(r.loadedFiles.receivers, now.receivers) {
		result.Changed = append(result.Changed, "notify: "+change)
	}

	// The node follows its certificate by itself.
	if now.tlsCert != r.loadedFiles.tlsCert {
		result.Changed = append(result.Changed, "tls-cert: the file")
	}
	if now.tlsKey != r.loadedFiles.tlsKey {
		result.Changed = append(result.Changed, "tls-key: the file")
	}

	if now.secret != r.startedFiles.secret && !slices.Contains(result.NeedsRestart, "secret-file") {
		result.NeedsRestart = append(result.NeedsRestart, "secret-file")
	}
}
