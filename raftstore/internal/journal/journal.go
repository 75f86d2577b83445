// Package journal appends records to a file of a fixed size, with one sync each.
//
// The file consists of sectors of 512 bytes, which disks write whole or not at all. Every
// sector has a checksum, even an unused one. So a write that a power cut has torn leaves only
// valid sectors, some old and some new, and cannot be mistaken for damage, or damage for it.
//
// Records belong to a generation. When the journal is full, its user saves the records
// elsewhere together with the next generation's number, and calls Restart.
package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
)

// Size is the size of the file in bytes. It never changes, so a sync writes no metadata.
const Size = 1 << 20

// A sector has a header, a part of a record, and a CRC-32C that also covers its number and the
// file's owner.
const (
	sectorSize   = 512
	headerSize   = 16
	checksumAt   = sectorSize - crc32.Size
	partSize     = checksumAt - headerSize
	fileSectors  = Size / sectorSize
	blockSectors = 4096 / sectorSize // records fill whole blocks, so that no append rewrites a synced one
	// maxSectors limits one record. For a larger one, writing it twice costs more than a sync.
	maxSectors = fileSectors / 8
)

// ErrNewer is returned by Read for a journal of a later generation than the expected one.
var ErrNewer = errors.New("the journal is of a later generation")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// header says to which record a sector belongs. It is zero in a sector that was never used.
type header struct {
	generation uint64
	start      uint32 // the record's first sector
	length     uint32 // of the record, in bytes
}

func decodeHeader(sector []byte) header {
	return header{binary.BigEndian.Uint64(sector), binary.BigEndian.Uint32(sector[8:]), binary.BigEndian.Uint32(sector[12:])}
}

// sectorsFor returns how many sectors a record of this length takes.
func sectorsFor(length int) int {
	const blockBytes = blockSectors * partSize
	return max(1, (length+blockBytes-1)/blockBytes) * blockSectors
}

func checksum(owner uint32, number int, sector []byte) uint32 {
	return crc32.Update(owner+uint32(number), castagnoli, sector[:checksumAt])
}

// encode fills sectors, the first of which is h.start, with a record.
func encode(sectors []byte, owner uint32, h header, record []byte) {
	number := int(h.start)
	for sector := range slices.Chunk(sectors, sectorSize) {
		binary.BigEndian.PutUint64(sector, h.generation)
		binary.BigEndian.PutUint32(sector[8:], h.start)
		binary.BigEndian.PutUint32(sector[12:], h.length)
		n := copy(sector[headerSize:checksumAt], record)
		clear(sector[headerSize+n : checksumAt])
		binary.BigEndian.PutUint32(sector[checksumAt:], checksum(owner, number, sector))
		record = record[n:]
		number++
	}
}

func ownerSum(owner string) uint32 { return crc32.Checksum([]byte(owner), castagnoli) }

// Empty returns the content of a new journal. Generations begin at 1.
func Empty(owner string) []byte {
	content := make([]byte, Size)
	encode(content, ownerSum(owner), header{}, nil)
	return content
}

// Read verifies the content of a journal, and returns the records of a generation. It leaves
// out a last record whose write was torn.
func Read(content []byte, owner string, generation uint64) ([][]byte, error) {
	if len(content) != Size {
		return nil, fmt.Errorf("it has %d of %d bytes", len(content), Size)
	}
	var (
		records [][]byte
		record  []byte
		start   int // the first sector after the last complete record
		found   int // sectors of the record that begins there
	)
	sum := ownerSum(owner)
	for number := range fileSectors {
		sector := content[number*sectorSize:][:sectorSize]
		h := decodeHeader(sector)
		switch {
		case checksum(sum, number, sector) != binary.BigEndian.Uint32(sector[checksumAt:]):
			return nil, fmt.Errorf("sector %d has a wrong checksum, or belongs to another node", number)
		case h.generation > generation:
			return nil, ErrNewer
		case h.generation < generation:
			continue
		case int(h.start) != start || h.length > Size:
			return nil, fmt.Errorf("the record at sector %d is incomplete, and is not the last one", start)
		}
		record = append(record, sector[headerSize:checksumAt]...)
		if found++; found == sectorsFor(int(h.length)) {
			records = append(records, record[:h.length])
			record, start, found = nil, start+found, 0
		}
	}
	return records, nil
}

// Writer appends to a journal. It is not safe for concurrent use.
type Writer struct {
	file       *os.File
	owner      uint32
	generation uint64
	next       int // the first free sector
	buffer     []byte
}

// Open opens a new journal. The Writer has no room until Restart.
func Open(path, owner string) (*Writer, error) {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	dropCache(file)
	return &Writer{file: file, owner: ownerSum(owner), next: fileSectors}, nil
}

// Reopen is Open for a journal that another process has used, and makes its content durable. The
// last record may be only in the page cache. If its sync failed, the kernel considers it written,
// so Reopen writes the content again.
//
// Restart must begin a later generation, since a torn write may have left sectors of the last one.
func Reopen(path, owner string) (*Writer, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	w, err := Open(path, owner)
	if err != nil {
		return nil, err
	}
	if _, err = w.file.WriteAt(content, 0); err == nil {
		err = w.Sync()
	}
	if err != nil {
		return nil, errors.Join(err, w.Close())
	}
	dropCache(w.file)
	return w, nil
}

// Restart gives up all records, and begins a later generation.
func (w *Writer) Restart(generation uint64) { w.generation, w.next = generation, 0 }

// Fits reports whether there is room for a record of this length.
func (w *Writer) Fits(length int) bool {
	return sectorsFor(length) <= min(maxSectors, fileSectors-w.next)
}

// Append writes a record that Fits. Sync must follow before the next one. After an error there
// is no room until Restart.
func (w *Writer) Append(record []byte) error {
	start, count := w.next, sectorsFor(len(record))
	w.buffer = slices.Grow(w.buffer[:0], count*sectorSize)[:count*sectorSize]
	encode(w.buffer, w.owner, header{w.generation, uint32(start), uint32(len(record))}, record)
	if _, err := w.file.WriteAt(w.buffer, int64(start)*sectorSize); err != nil {
		w.next = fileSectors
		return err
	}
	w.next += count
	return nil
}

// Sync returns when the appended record is on the disk.
func (w *Writer) Sync() error { return syncData(w.file) }

// IsLost reports whether the file was deleted, or another one has taken its name.
func (w *Writer) IsLost() bool {
	named, err := os.Stat(w.file.Name())
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	open, err := w.file.Stat()
	return err == nil && !os.SameFile(named, open)
}

// Close closes the file.
func (w *Writer) Close() error { return w.file.Close() }
