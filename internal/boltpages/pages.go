// Package boltpages verifies the pages of a bbolt file before bbolt opens it ([Verify]), and
// writes files without free pages ([Pack]).
//
// bbolt trusts the file. With one flipped byte it may return a wrong value, lose the
// newest transaction, loop for ever, or crash the process in a goroutine of its own,
// where the caller cannot recover. So this package first reads every used page without
// bbolt.
//
// Verify checks the structure only. The pages have no checksums, so that the caller must
// detect a flipped byte in a key or a value. The caller also holds bbolt's lock, or one
// of its own, so that no other process writes to the file meanwhile.
package boltpages

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
)

// The format of a bbolt file, version 2 (go.etcd.io/bbolt/internal/common).
const (
	boltMagic     = 0xED0CDAED
	boltVersion   = 2
	headerSize    = 16
	elementSize   = 16
	metaSize      = 64 // the last 8 bytes are its checksum
	bucketHeader  = 16
	flagBranch    = 0x01
	flagLeaf      = 0x02
	flagMeta      = 0x04
	bucketElement = 0x01
	noFreelist    = ^uint64(0)
	maxDepth      = 64
)

var native = binary.NativeEndian

// Visitor is called for every key and value in every top-level bucket, in the order of
// the bucket names and keys. The slices are valid only during the call.
type Visitor func(bucket string, key, value []byte) error

// Verify verifies the meta pages and every used page of a bbolt file of the given size,
// and passes every key and value to visit. The file must have no free list (bbolt's
// NoFreelistSync). The error names the page and the problem. An error of visit is
// returned as well.
func Verify(r io.ReaderAt, size int64, visit Visitor) error {
	m, err := readMetas(r, size)
	if err != nil {
		return err
	}
	w := &walker{r: r, meta: m, seen: make([]uint64, m.limit/64+1), visit: visit}
	return w.walkTree(m.root, nil)
}

// meta is the content of a meta page. It describes the file after one transaction.
type meta struct {
	pageSize uint32
	root     uint64
	freelist uint64
	limit    uint64 // number of pages ever used; pages from here on are free
	txid     uint64
}

// readMetas verifies both meta pages and returns the newer one. Both must be valid: if
// one is lost, bbolt uses the other, and with it the state before the last transaction.
func readMetas(r io.ReaderAt, size int64) (meta, error) {
	first, err := readMeta(r, 0)
	if err != nil {
		return meta{}, fmt.Errorf("meta page 0: %w", err)
	}
	second, err := readMeta(r, int64(first.pageSize))
	if err != nil {
		return meta{}, fmt.Errorf("meta page 1: %w", err)
	}
	m, before := first, second
	if second.txid > first.txid {
		m, before = second, first
	}
	// Transactions write the meta pages in turns. Only after a copy the newer page may
	// be written twice in a row.
	if gap := m.txid - before.txid; gap < 1 || gap > 2 || first.pageSize != second.pageSize {
		return meta{}, errors.New("the meta pages contradict each other")
	}
	return m, m.validate(size)
}

func (m meta) validate(size int64) error {
	pages := uint64(size) / uint64(m.pageSize)
	switch {
	case m.limit > pages:
		return fmt.Errorf("truncated: it has %d of %d pages", pages, m.limit)
	case m.freelist != noFreelist:
		return errors.New("not written by this program: it has a free list")
	case m.root < 2 || m.root >= m.limit:
		return errors.New("the root page is out of bounds")
	}
	return nil
}

func readMeta(r io.ReaderAt, at int64) (meta, error) {
	var page [headerSize + metaSize]byte
	if _, err := r.ReadAt(page[:], at); err != nil {
		return meta{}, fmt.Errorf("read: %w", err)
	}
	b := page[headerSize:]
	h := fnv.New64a()
	h.Write(b[:metaSize-8])
	switch {
	case native.Uint32(b) != boltMagic:
		return meta{}, errors.New("not a database")
	case native.Uint32(b[4:]) != boltVersion:
		return meta{}, fmt.Errorf("unknown format version %d", native.Uint32(b[4:]))
	case native.Uint64(b[metaSize-8:]) != h.Sum64():
		return meta{}, errors.New("wrong checksum")
	case native.Uint16(page[8:]) != flagMeta || (native.Uint64(page[:]) == 0) != (at == 0) || native.Uint64(page[:]) > 1:
		return meta{}, errors.New("not a meta page")
	}
	m := meta{
		pageSize: native.Uint32(b[8:]), root: native.Uint64(b[16:]), freelist: native.Uint64(b[32:]),
		limit: native.Uint64(b[40:]), txid: native.Uint64(b[48:]),
	}
	if m.pageSize < 1024 || m.pageSize > 1<<24 || m.pageSize&(m.pageSize-1) != 0 {
		return meta{}, fmt.Errorf("invalid page size %d", m.pageSize)
	}
	return m, nil
}

// walker visits the pages of all trees in one file. No page may occur twice.
type walker struct {
	r      io.ReaderAt
	meta   meta
	seen   []uint64 // one bit for each page
	visit  Visitor
	bucket *string // name of the present bucket; nil in the tree of buckets
}

// walkTree walks the tree at root. bucket is nil for the tree of buckets.
func (w *walker) walkTree(root uint64, bucket *string) error {
	outer := w.bucket
	w.bucket = bucket
	defer func() { w.bucket = outer }()
	return w.walkPage(root, keyRange{}, 0)
}

// keyRange bounds the keys below one element of a branch page. The first key is equal
// to low, and all keys are less than high. nil means no bound.
type keyRange struct{ low, high []byte }

func (k keyRange) contains(key []byte) bool {
	return (k.low == nil || bytes.Compare(key, k.low) >= 0) && (k.high == nil || bytes.Compare(key, k.high) < 0)
}

// walkPage walks the tree below a page. All keys in it must be in the range keys.
func (w *walker) walkPage(id uint64, keys keyRange, depth int) error {
	b, err := w.readPage(id)
	if err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	switch flags := native.Uint16(b[8:]); {
	case depth > maxDepth:
		return fmt.Errorf("page %d: the tree is too deep", id)
	case flags == flagLeaf:
		err = w.walkLeaf(b, keys)
	case flags == flagBranch:
		return w.walkBranch(id, b, keys, depth)
	default:
		err = fmt.Errorf("unknown page type %#x", flags)
	}
	if err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	return nil
}

// readPage returns a page with its overflow pages, and marks them as seen.
func (w *walker) readPage(id uint64) ([]byte, error) {
	if id < 2 || id >= w.meta.limit {
		return nil, errors.New("the page number is out of bounds")
	}
	size, at := int(w.meta.pageSize), int64(id)*int64(w.meta.pageSize)
	b := make([]byte, size)
	if _, err := w.r.ReadAt(b, at); err != nil {
		return nil, err
	}
	if native.Uint64(b) != id {
		return nil, errors.New("the page has the number of another one")
	}
	more := uint64(native.Uint32(b[12:]))
	if id+more >= w.meta.limit {
		return nil, errors.New("the overflow pages are out of bounds")
	}
	for p := id; p <= id+more; p++ {
		if w.seen[p/64]&(1<<(p%64)) != 0 {
			return nil, errors.New("the page is used twice")
		}
		w.seen[p/64] |= 1 << (p % 64)
	}
	if more == 0 {
		return b, nil
	}
	b = append(b, make([]byte, int(more)*size)...)
	_, err := w.r.ReadAt(b[size:], at+int64(size))
	return b, err
}

func (w *walker) walkBranch(id uint64, b []byte, keys keyRange, depth int) error {
	elements, err := branchElements(b, keys)
	if err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	for i, e := range elements {
		below := keyRange{low: e.key, high: keys.high}
		if i+1 < len(elements) {
			below.high = elements[i+1].key
		}
		if err := w.walkPage(e.child, below, depth+1); err != nil {
			return err
		}
	}
	return nil
}

func (w *walker) walkLeaf(b []byte, keys keyRange) error {
	elements, _, err := leafElements(b, keys)
	switch {
	case err != nil:
		return err
	case len(elements) == 0 && w.bucket != nil: // bbolt moves an empty bucket into the page of its parent
		return errors.New("a leaf page of a bucket is empty")
	}
	return w.visitPairs(elements)
}

func (w *walker) visitPairs(elements []leafElement) error {
	for _, e := range elements {
		if err := w.visitPair(e); err != nil {
			return err
		}
	}
	return nil
}

// visitPair passes one key and value to the visitor, or walks a bucket.
func (w *walker) visitPair(e leafElement) error {
	switch {
	case w.bucket != nil && e.flags == 0:
		return w.visit(*w.bucket, e.key, e.value)
	case w.bucket != nil || e.flags != bucketElement:
		return errors.New("a bucket inside a bucket, or a value outside of any bucket")
	case len(e.value) < bucketHeader:
		return errors.New("a bucket has no header")
	}
	name := string(e.key)
	if root := native.Uint64(e.value); root != 0 {
		if len(e.value) != bucketHeader {
			return errors.New("a bucket has data after its header")
		}
		return w.walkTree(root, &name)
	}
	return w.walkInlineBucket(name, e.value[bucketHeader:])
}

// walkInlineBucket walks a bucket that is so small that bbolt stores it in the page of
// its parent.
func (w *walker) walkInlineBucket(name string, b []byte) error {
	if len(b) < headerSize || native.Uint16(b[8:]) != flagLeaf {
		return errors.New("an inline bucket is not a leaf page")
	}
	w.bucket = &name
	defer func() { w.bucket = nil }()
	elements, end, err := leafElements(b, keyRange{})
	if err != nil {
		return err
	}
	if end != len(b) {
		return errors.New("an inline bucket has data after its last value")
	}
	return w.visitPairs(elements)
}

var (
	errElementBounds = errors.New("an element is out of bounds")
	errKeyOrder      = errors.New("the keys are out of order")
)

type branchElement struct {
	key   []byte
	child uint64
}

type leafElement struct {
	flags      uint32
	key, value []byte
}

// branchElements decodes a branch page. Each element is {pos, ksize uint32, pgid
// uint64}.
func branchElements(b []byte, keys keyRange) ([]branchElement, error) {
	n, err := elementCount(b)
	if err != nil {
		return nil, err
	}
	if n == 0 {
		return nil, errors.New("a branch page is empty")
	}
	elements := make([]branchElement, n)
	data := spans{b: b, next: headerSize + n*elementSize}
	var last []byte
	for i := range elements {
		at := headerSize + i*elementSize
		key, _, err := data.nextPair(at, native.Uint32(b[at:]), native.Uint32(b[at+4:]), 0)
		if err != nil {
			return nil, err
		}
		if !isInOrder(last, key, keys) {
			return nil, errKeyOrder
		}
		elements[i] = branchElement{key: key, child: native.Uint64(b[at+8:])}
		last = key
	}
	return elements, nil
}

// leafElements decodes a leaf page. Each element is {flags, pos, ksize, vsize uint32}.
// end is where the data of the last element end.
func leafElements(b []byte, keys keyRange) (elements []leafElement, end int, err error) {
	n, err := elementCount(b)
	if err != nil {
		return nil, 0, err
	}
	elements = make([]leafElement, n)
	data := spans{b: b, next: headerSize + n*elementSize}
	var last []byte
	for i := range elements {
		at := headerSize + i*elementSize
		key, value, err := data.nextPair(at, native.Uint32(b[at+4:]), native.Uint32(b[at+8:]), native.Uint32(b[at+12:]))
		if err != nil {
			return nil, 0, err
		}
		if !isInOrder(last, key, keys) {
			return nil, 0, errKeyOrder
		}
		elements[i] = leafElement{flags: native.Uint32(b[at:]), key: key, value: value}
		last = key
	}
	return elements, data.next, nil
}

func elementCount(b []byte) (int, error) {
	n := int(native.Uint16(b[10:]))
	if headerSize+n*elementSize > len(b) {
		return 0, errElementBounds
	}
	return n, nil
}

// spans reads the keys and values of a page. They follow the elements without gaps.
type spans struct {
	b    []byte
	next int
}

// nextPair returns the key and value of the element at that offset. pos is relative to the
// element.
func (s *spans) nextPair(at int, pos, keySize, valueSize uint32) (key, value []byte, err error) {
	start := uint64(at) + uint64(pos)
	middle := start + uint64(keySize)
	end := middle + uint64(valueSize)
	if start != uint64(s.next) || end > uint64(len(s.b)) || keySize == 0 {
		return nil, nil, errElementBounds
	}
	s.next = int(end)
	return s.b[start:middle:middle], s.b[middle:end:end], nil
}

// isInOrder says whether key may follow last. If last is nil, key is the first on its
// page.
func isInOrder(last, key []byte, keys keyRange) bool {
	if last == nil {
		return (keys.low == nil || bytes.Equal(key, keys.low)) && keys.contains(key)
	}
	return bytes.Compare(last, key) < 0 && keys.contains(key)
}
