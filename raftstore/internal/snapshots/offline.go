package snapshots

import (
	"errors"
	"io"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Read opens the content of a snapshot of a stopped node, after verifying Raft's checksum.
func Read(dataDir, id string) (io.ReadCloser, error) {
	files, err := openFiles(dataDir, hclog.NewNullLogger())
	if err != nil {
		return nil, err
	}
	_, source, err := files.Open(id)
	return source, err
}

// Write adds a snapshot to the data directory of a stopped node. It ignores the id and size in meta.
// The snapshot is kept only if write succeeds, and has written a complete stream.
func Write(dataDir string, meta raft.SnapshotMeta, write func(io.Writer) error) error {
	files, err := openFiles(dataDir, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	_, transport := raft.NewInmemTransport("offline") // Raft only encodes the members' addresses with it
	defer transport.Close()

	sink, err := createSink(files, filepath.Join(dataDir, DirName), meta, transport)
	if err != nil {
		return err
	}
	if err := write(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}
