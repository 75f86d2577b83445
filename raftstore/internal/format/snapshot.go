package format

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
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

// ErrFrame is wrapped by the errors for a stream that is no snapshot, or is incomplete.
var ErrFrame = errors.New("not a complete snapshot")

// ErrNewer is wrapped by the error for a header that is intact, but too new for this program.
var ErrNewer = errors.New("made by a newer version of rollcall")

// FrameHeader describes the content of a snapshot.
type FrameHeader struct {
	Index, Term uint64 // of the last entry in the snapshot
	Length      uint64 // size of the copy in bytes
	ClusterID   string
	Rules       uint32     // rules level of the state
	Backup      BackupHead // zero unless this is a backup
}

// BackupHead holds the additional fields in the header of a backup.
type BackupHead struct {
	Node                       string
	Made                       int64 // Unix milliseconds, never 0
	Revision, Leases, Messages uint64
}

func (b *BackupHead) append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(AppendString(dst, b.Node), uint64(b.Made))
	for _, v := range [...]uint64{b.Revision, b.Leases, b.Messages} {
		dst = binary.BigEndian.AppendUint64(dst, v)
	}
	return dst
}

func (r *Reader) backupFields() BackupHead {
	return BackupHead{Node: r.Text(), Made: int64(r.Uint64()), Revision: r.Uint64(), Leases: r.Uint64(), Messages: r.Uint64()}
}

// IsBackup reports whether the stream is a backup.
func (h FrameHeader) IsBackup() bool { return h.Backup.Made != 0 }

func (h FrameHeader) version() byte {
	v := byte(frameVersion)
	if h.IsBackup() {
		v = frameBackup
	}
	if h.Rules > 0 {
		v += frameRules
	}
	return v
}

// Append appends all that precedes the copy of state.db.
func (h FrameHeader) Append(dst []byte) []byte {
	b := []byte{h.version()}
	b = binary.BigEndian.AppendUint64(b, h.Index)
	b = binary.BigEndian.AppendUint64(b, h.Term)
	b = binary.BigEndian.AppendUint64(b, h.Length)
	b = AppendString(b, h.ClusterID)
	if h.Rules > 0 {
		b = binary.BigEndian.AppendUint32(b, h.Rules)
	}
	if h.IsBackup() {
		b = h.Backup.append(b)
	}
	b = appendChecksum([]byte(frameMagic), b)
	dst = append(dst, frameMagic...)
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(b)))
	return append(dst, b...)
}

// StreamSize returns the size of the whole stream in bytes.
func (h FrameHeader) StreamSize() int64 { return h.CopyOffset() + int64(h.Length) + 4 }

// CopyOffset returns where in the stream the copy of state.db begins.
func (h FrameHeader) CopyOffset() int64 { return int64(len(h.Append(nil))) }

// headerLength checks the magic and returns the length of the header.
func headerLength(fixed []byte) (int, error) {
	if string(fixed[:len(gzipMagic)]) == gzipMagic {
		return 0, fmt.Errorf("snapshot header: %w: it is compressed with gzip, so pass it through gunzip first", ErrFrame)
	}
	n := binary.BigEndian.Uint32(fixed[len(frameMagic):])
	if string(fixed[:len(frameMagic)]) != frameMagic || n > headerLimit {
		return 0, fmt.Errorf("snapshot header: %w", ErrFrame)
	}
	return int(n), nil
}

func decodeSnapshotHeader(b []byte) (FrameHeader, error) {
	b, err := verifyChecksum([]byte(frameMagic), b)
	if err != nil {
		return FrameHeader{}, fmt.Errorf("snapshot header: %w", err)
	}
	r := Reader{b: b}
	v := r.Byte()
	if v > frameBackup+frameRules {
		return FrameHeader{}, fmt.Errorf("snapshot format %d is not known to this program: %w", v, ErrNewer)
	}
	if v < frameVersion {
		return FrameHeader{}, fmt.Errorf("snapshot format %d is not known to this program", v)
	}
	h := FrameHeader{Index: r.Uint64(), Term: r.Uint64(), Length: r.Uint64(), ClusterID: r.Text()}
	if v > frameBackup {
		h.Rules = r.Uint32()
		r.bad = r.bad || h.Rules == 0
		v -= frameRules
	}
	if v == frameBackup {
		h.Backup = r.backupFields()
		r.bad = r.bad || h.Backup.Made == 0
	}
	if h.Rules > core.LatestRules {
		return h, fmt.Errorf("snapshot of rules level %d: %w", h.Rules, registry.ErrNewerRules)
	}
	return h, r.Finish()
}

// ReadHeader reads the header from the beginning of a stream.
func ReadHeader(r io.Reader) (FrameHeader, error) {
	fixed := make([]byte, frameFixed)
	if _, err := io.ReadFull(r, fixed); err != nil {
		return FrameHeader{}, fmt.Errorf("snapshot header: %w", err)
	}
	n, err := headerLength(fixed)
	if err != nil {
		return FrameHeader{}, err
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return FrameHeader{}, fmt.Errorf("snapshot header: %w", err)
	}
	return decodeSnapshotHeader(b)
}

// gzipMagic begins a file that is compressed with gzip, as archived backups often are.
const gzipMagic = "\x1f\x8b"

// WriteFrame writes a whole stream. copy must write exactly h.Length bytes.
func WriteFrame(w io.Writer, h FrameHeader, copy func(io.Writer) (int64, error)) error {
	if _, err := w.Write(h.Append(nil)); err != nil {
		return err
	}
	sum := crc32.New(Castagnoli)
	n, err := copy(io.MultiWriter(w, sum))
	if err != nil {
		return err
	}
	if uint64(n) != h.Length {
		return fmt.Errorf("%w: it has %d of %d bytes", ErrFrame, n, h.Length)
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}

// CopyPiece is how much of a snapshot is copied in one step, in bytes.
const CopyPiece = 8 << 20

// ReadFrame copies the part after the header to w and verifies its checksum. It calls
// step for each piece.
func ReadFrame(r io.Reader, h FrameHeader, w io.Writer, step func(func() error) error) error {
	if h.Length > 1<<62 {
		return ErrFrame
	}
	sum := crc32.New(Castagnoli)
	both := io.MultiWriter(w, sum)
	for left := int64(h.Length); left > 0; left -= CopyPiece {
		err := step(func() error {
			_, err := io.CopyN(both, r, min(left, CopyPiece))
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
		return fmt.Errorf("snapshot: %w", ErrCorrupt)
	}
	return nil
}

// FrameCheck is a writer that verifies whether the bytes written to it are one complete
// snapshot.
type FrameCheck struct {
	Header FrameHeader // valid once it has been written
	Copy   io.Writer   // also receives the copy of state.db; may be nil
	Err    error       // the first fault of the stream, or error of Copy

	pending []byte // incomplete header or trailer
	need    int    // length of pending when it is complete; 0 while the copy of state.db passes
	stage   int
	left    uint64 // remaining bytes of the copy
	sum     hash.Hash32
}

// NewFrameCheck returns a check for one stream.
func NewFrameCheck() *FrameCheck {
	return &FrameCheck{need: frameFixed, sum: crc32.New(Castagnoli)}
}

// Write never fails. Finish returns the result.
func (c *FrameCheck) Write(p []byte) (int, error) {
	n := len(p)
	for len(p) > 0 && c.Err == nil {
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
func (c *FrameCheck) consume(p []byte) []byte {
	if c.stage == stageCopy {
		n := min(uint64(len(p)), c.left)
		c.sum.Write(p[:n])
		if c.Copy != nil {
			_, c.Err = c.Copy.Write(p[:n])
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
		c.Err = ErrFrame // there are bytes after the end
	}
	return p[n:]
}

// finishStage checks the complete header or trailer in pending, and begins the next
// stage.
func (c *FrameCheck) finishStage() {
	b := c.pending
	c.pending = nil
	switch c.stage {
	case stageFixed:
		c.need, c.Err = headerLength(b)
	case stageHeader:
		c.Header, c.Err = decodeSnapshotHeader(b)
		c.left = c.Header.Length
	case stageTrailer:
		if binary.BigEndian.Uint32(b) != c.sum.Sum32() {
			c.Err = ErrCorrupt
		}
		c.need = 0
	}
	c.stage++
	c.endCopyIfDone()
}

func (c *FrameCheck) endCopyIfDone() {
	if c.stage == stageCopy && c.left == 0 {
		c.stage, c.need = stageTrailer, crc32.Size
	}
}

// Finish returns the header, or an error if the stream is invalid or incomplete.
func (c *FrameCheck) Finish() (FrameHeader, error) {
	if c.Err == nil && c.stage != stageEnd {
		c.Err = ErrFrame
	}
	return c.Header, c.Err
}
