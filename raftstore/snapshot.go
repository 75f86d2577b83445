package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore/internal/durable"
	"github.com/rollcall/rollcall/raftstore/internal/failpoint"
	"github.com/rollcall/rollcall/registry"
)

// A snapshot is one stream, both for a follower that lags too far and for a backup:
// magic, length of the header, header with a checksum, packed copy of state.db, and the
// CRC-32C of that copy.
//
// The header of a backup has more fields, which describe it to people, and a format
// number of its own. So has the header of a state with a rules level above 0: older
// programs refuse it because they do not know the number.
//
// Every future format must keep this envelope: the magic, the header's length and checksum,
// the format number in its first byte, and the trailing CRC-32C of all that follows the header.
// It lets a program verify a backup that it cannot read.
const (
	frameMagic   = "ROLLSNAP"
	frameVersion = 1
	frameBackup  = 2
	frameRules   = 2 // added to the format number if the header has the rules level
	frameFixed   = len(frameMagic) + 4
	headerLimit  = 4096 // bytes
)

var errFrame = errors.New("not a whole snapshot")

// frameHeader describes the content of a snapshot.
type frameHeader struct {
	Index, Term uint64 // of the last entry in the snapshot
	Length      uint64 // size of the copy in bytes
	ClusterID   string
	Rules       uint32     // rules level of the state
	backup      backupHead // zero unless this is a backup
}

// backupHead holds the additional fields in the header of a backup.
type backupHead struct {
	node                       string
	made                       int64 // Unix milliseconds, never 0
	revision, leases, messages uint64
}

func (b *backupHead) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(appendString(dst, b.node), uint64(b.made))
	for _, v := range [...]uint64{b.revision, b.leases, b.messages} {
		dst = binary.BigEndian.AppendUint64(dst, v)
	}
	return dst
}

func (r *reader) backupHead() backupHead {
	return backupHead{node: r.string(), made: int64(r.uint64()), revision: r.uint64(), leases: r.uint64(), messages: r.uint64()}
}

func (h frameHeader) isBackup() bool { return h.backup.made != 0 }

func (h frameHeader) version() byte {
	v := byte(frameVersion)
	if h.isBackup() {
		v = frameBackup
	}
	if h.Rules > 0 {
		v += frameRules
	}
	return v
}

func (h frameHeader) append(dst []byte) []byte {
	b := []byte{h.version()}
	b = binary.BigEndian.AppendUint64(b, h.Index)
	b = binary.BigEndian.AppendUint64(b, h.Term)
	b = binary.BigEndian.AppendUint64(b, h.Length)
	b = appendString(b, h.ClusterID)
	if h.Rules > 0 {
		b = binary.BigEndian.AppendUint32(b, h.Rules)
	}
	if h.isBackup() {
		b = h.backup.append(b)
	}
	b = appendChecksum([]byte(frameMagic), b)
	dst = append(dst, frameMagic...)
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(b)))
	return append(dst, b...)
}

// headerLength checks the magic and returns the length of the header.
func headerLength(fixed []byte) (int, error) {
	if string(fixed[:len(gzipMagic)]) == gzipMagic {
		return 0, fmt.Errorf("snapshot header: %w: it is compressed with gzip, so pass it through gunzip first", errFrame)
	}
	n := binary.BigEndian.Uint32(fixed[len(frameMagic):])
	if string(fixed[:len(frameMagic)]) != frameMagic || n > headerLimit {
		return 0, fmt.Errorf("snapshot header: %w", errFrame)
	}
	return int(n), nil
}

func decodeSnapshotHeader(b []byte) (frameHeader, error) {
	b, err := verifyChecksum([]byte(frameMagic), b)
	if err != nil {
		return frameHeader{}, fmt.Errorf("snapshot header: %w", err)
	}
	r := reader{b: b}
	v := r.byte()
	if v > frameBackup+frameRules {
		return frameHeader{}, fmt.Errorf("snapshot format %d is not known to this program: %w", v, ErrNewerFormat)
	}
	if v < frameVersion {
		return frameHeader{}, fmt.Errorf("snapshot format %d is not known to this program", v)
	}
	h := frameHeader{Index: r.uint64(), Term: r.uint64(), Length: r.uint64(), ClusterID: r.string()}
	if v > frameBackup {
		h.Rules = r.uint32()
		r.bad = r.bad || h.Rules == 0
		v -= frameRules
	}
	if v == frameBackup {
		h.backup = r.backupHead()
		r.bad = r.bad || h.backup.made == 0
	}
	if h.Rules > registry.LatestRules {
		return h, fmt.Errorf("snapshot of rules level %d: %w", h.Rules, registry.ErrNewerRules)
	}
	return h, r.finish()
}

// readHeader reads the header from the beginning of a stream.
func readHeader(r io.Reader) (frameHeader, error) {
	fixed := make([]byte, frameFixed)
	if _, err := io.ReadFull(r, fixed); err != nil {
		return frameHeader{}, fmt.Errorf("snapshot header: %w", err)
	}
	n, err := headerLength(fixed)
	if err != nil {
		return frameHeader{}, err
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return frameHeader{}, fmt.Errorf("snapshot header: %w", err)
	}
	return decodeSnapshotHeader(b)
}

// gzipMagic begins a file that is compressed with gzip, as archived backups often are.
const gzipMagic = "\x1f\x8b"

// writeFrame writes a whole stream. copy must write exactly h.Length bytes.
func writeFrame(w io.Writer, h frameHeader, copy func(io.Writer) (int64, error)) error {
	if _, err := w.Write(h.append(nil)); err != nil {
		return err
	}
	sum := crc32.New(castagnoli)
	n, err := copy(io.MultiWriter(w, sum))
	if err != nil {
		return err
	}
	if uint64(n) != h.Length {
		return fmt.Errorf("%w: it has %d of %d bytes", errFrame, n, h.Length)
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}

// copyPiece is how much of a snapshot is copied in one step, in bytes.
const copyPiece = 8 << 20

// readFrame copies the part after the header to w and verifies its checksum. It calls
// step for each piece.
func readFrame(r io.Reader, h frameHeader, w io.Writer, step func(func() error) error) error {
	if h.Length > 1<<62 {
		return errFrame
	}
	sum := crc32.New(castagnoli)
	both := io.MultiWriter(w, sum)
	for left := int64(h.Length); left > 0; left -= copyPiece {
		err := step(func() error {
			_, err := io.CopyN(both, r, min(left, copyPiece))
			return err
		})
		if err != nil {
			return fmt.Errorf("snapshot: %w", err)
		}
	}
	return step(func() error { return readTrailer(r, sum) })
}

func readTrailer(r io.Reader, sum hash.Hash32) error {
	var trailer [crc32.Size]byte
	if _, err := io.ReadFull(r, trailer[:]); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	if binary.BigEndian.Uint32(trailer[:]) != sum.Sum32() {
		return fmt.Errorf("snapshot: %w", errCorrupt)
	}
	return nil
}

// frameCheck is a writer that verifies whether the bytes written to it are one complete
// snapshot.
type frameCheck struct {
	header  frameHeader
	pending []byte // incomplete header or trailer
	need    int    // length of pending when it is complete; 0 while the copy of state.db passes
	stage   int
	left    uint64 // remaining bytes of the copy
	sum     hash.Hash32
	copied  io.Writer // also receives the copy; may be nil
	err     error
}

func newFrameCheck() *frameCheck {
	return &frameCheck{need: frameFixed, sum: crc32.New(castagnoli)}
}

// Write never fails. finish returns the result.
func (c *frameCheck) Write(p []byte) (int, error) {
	n := len(p)
	for len(p) > 0 && c.err == nil {
		p = c.consume(p)
	}
	return n, nil
}

// The parts of a stream, in their order.
const (
	stageFixed = iota
	stageHeader
	stageCopy
	stageTrailer
	stageEnd
)

// consume processes the beginning of p and returns the rest.
func (c *frameCheck) consume(p []byte) []byte {
	if c.stage == stageCopy {
		n := min(uint64(len(p)), c.left)
		c.sum.Write(p[:n])
		if c.copied != nil {
			_, c.err = c.copied.Write(p[:n])
		}
		c.left -= n
		c.endCopyIfDone()
		return p[n:]
	}
	n := min(len(p), c.need-len(c.pending))
	c.pending = append(c.pending, p[:n]...)
	if len(c.pending) == c.need {
		c.finishStage()
	}
	if n == 0 {
		c.err = errFrame // there are bytes after the end
	}
	return p[n:]
}

// finishStage checks the complete header or trailer in pending, and begins the next
// stage.
func (c *frameCheck) finishStage() {
	b := c.pending
	c.pending = nil
	switch c.stage {
	case stageFixed:
		c.need, c.err = headerLength(b)
	case stageHeader:
		c.header, c.err = decodeSnapshotHeader(b)
		c.left = c.header.Length
	case stageTrailer:
		if binary.BigEndian.Uint32(b) != c.sum.Sum32() {
			c.err = errCorrupt
		}
		c.need = 0
	}
	c.stage++
	c.endCopyIfDone()
}

func (c *frameCheck) endCopyIfDone() {
	if c.stage == stageCopy && c.left == 0 {
		c.stage, c.need = stageTrailer, crc32.Size
	}
}

// finish returns the header, or an error if the stream is invalid or incomplete.
func (c *frameCheck) finish() (frameHeader, error) {
	if c.err == nil && c.stage != stageEnd {
		c.err = errFrame
	}
	return c.header, c.err
}

// retainSnapshots is how many snapshots are kept. The log does not continue an older one, and one
// that is being sent stays readable after its removal.
const retainSnapshots = 1

// checkedSnapshots keeps only complete snapshots. So an incomplete or damaged stream
// from another node never becomes the newest snapshot of this one.
type checkedSnapshots struct {
	raft.SnapshotStore
	dir string // the directory of the snapshots
	// receiver has the snapshot that another node sent. It is nil outside of a Store.
	receiver *snapshotReceiver
}

func (s checkedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	if sink := s.receiver.takeSink(index, term); sink != nil {
		return sink, nil
	}
	return s.create(version, index, term, configuration, configurationIndex, trans)
}

// Open opens a snapshot for reading, after it was verified.
func (s checkedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if meta, source, err := s.receiver.openReady(id, s.dir); meta != nil || err != nil {
		return meta, source, err
	}
	return s.SnapshotStore.Open(id)
}

// create creates the sink for a new snapshot.
func (s checkedSnapshots) create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (*checkedSink, error) {
	if err := checkDescriptors(s.dir); err != nil {
		return nil, err
	}
	sink, err := s.SnapshotStore.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		return nil, err
	}
	return &checkedSink{SnapshotSink: sink, check: newFrameCheck(), index: index, path: filepath.Join(s.dir, sink.ID())}, nil
}

// snapshotDescriptors is how many files are open at once while a snapshot is written.
const snapshotDescriptors = 4

// checkDescriptors returns an error if the process cannot open the files of a snapshot.
// Each attempt of Raft's would leave a directory behind and log errors with a new name.
func checkDescriptors(dir string) error {
	for range snapshotDescriptors {
		f, err := os.Open(dir)
		if err != nil {
			return err
		}
		defer f.Close()
	}
	return nil
}

// checkedSink is the sink of a snapshot. It checks the stream while it is written.
type checkedSink struct {
	raft.SnapshotSink
	check *frameCheck
	index uint64
	path  string // of the snapshot, after Close
	done  bool
}

func (s *checkedSink) Write(p []byte) (int, error) {
	n, err := s.SnapshotSink.Write(p)
	s.check.Write(p[:n])
	failpoint.At("snapshot", "begun")
	return n, err
}

// Close keeps the snapshot if it is complete. Otherwise it cancels it.
func (s *checkedSink) Close() error {
	if s.done {
		return nil
	}
	s.done = true
	h, err := s.check.finish()
	if err == nil && h.Index > s.index {
		err = fmt.Errorf("%w: it contains entry %d, but should end at entry %d", errFrame, h.Index, s.index)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("keep snapshot: %w", err), s.SnapshotSink.Cancel())
	}
	failpoint.At("snapshot", "whole")
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	failpoint.At("snapshot", "kept")
	return writeMetaChecksum(s.path)
}

func (s *checkedSink) Cancel() error {
	s.done = true
	return s.SnapshotSink.Cancel()
}

// imageSnapshot is the snapshot that the state machine gives to Raft: the image as of
// one capture.
type imageSnapshot struct {
	image  *image
	reader *imageReader
	header frameHeader
	// checkSpace refuses a copy that is too large for the disk; may be nil.
	checkSpace func(bytes uint64) error
}

// Persist writes the queued captures to the image, and then copies the image as of its
// capture to the sink.
func (s *imageSnapshot) Persist(sink raft.SnapshotSink) error { return s.writeTo(sink) }

// writeTo writes the queued captures to the image first, because the read transaction
// begins after its capture was written.
func (s *imageSnapshot) writeTo(w io.Writer) error {
	if err := s.image.writeQueue(); err != nil {
		return err
	}
	failpoint.At("snapshot", "drained")
	tx, err := s.reader.startCopy()
	if err != nil {
		return err
	}
	packed, err := pack(tx, s.reader.interrupted)
	if err != nil {
		return err
	}
	s.header.Length = packed.size()
	if s.checkSpace != nil {
		if err := s.checkSpace(packed.size()); err != nil {
			return err
		}
	}
	return writeFrame(w, s.header, packed.writeTo)
}

// Release ends the read transaction on the image.
func (s *imageSnapshot) Release() {
	_ = s.reader.release() // a transaction that only reads loses nothing
}

// metaChecksumName is the name of a file beside the meta.json of a snapshot. It holds
// the CRC-32C of meta.json. Raft has a checksum only for the content of the snapshot,
// not for meta.json, which lists the members of the cluster.
const metaChecksumName = "meta.crc"

// writeMetaChecksum writes the checksum of a snapshot that Raft has just finished.
func writeMetaChecksum(snapshot string) error {
	meta, err := os.ReadFile(filepath.Join(snapshot, "meta.json"))
	if err != nil {
		return err
	}
	return durable.ReplaceFile(filepath.Join(snapshot, metaChecksumName), metaChecksum(meta))
}

// verifyMetaChecksum verifies the meta.json of a snapshot. It accepts a snapshot
// without a checksum: an earlier version wrote it, or a crash came before the checksum
// was written.
func verifyMetaChecksum(snapshot string) error {
	sum, err := os.ReadFile(filepath.Join(snapshot, metaChecksumName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	meta, err := os.ReadFile(filepath.Join(snapshot, "meta.json"))
	if err == nil && string(sum) != string(metaChecksum(meta)) {
		err = fmt.Errorf("meta.json: %w", errCorrupt)
	}
	return err
}

func metaChecksum(meta []byte) []byte {
	return fmt.Appendf(nil, "%08x\n", crc32.Checksum(meta, castagnoli))
}
