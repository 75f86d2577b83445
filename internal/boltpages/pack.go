package boltpages

import (
	"bufio"
	"bytes"
	"errors"
	"hash/fnv"
	"io"
)

// Bucket is a top-level bucket of a packed file.
type Bucket struct {
	Name string
	// ForEach passes the pairs in the order of their keys, and the same ones at every call.
	// The slices must stay valid and unchanged until the file is written.
	ForEach func(func(key, value []byte) error) error
}

// Packed is a bbolt file that contains nothing but the pairs of some buckets: it has no free
// pages, and the unused bytes of its pages are zero. Unlike bbolt's own compaction it needs no
// temporary file, and its size is known before it is written.
type Packed struct {
	pageSize    int
	buckets     []Bucket
	root, limit uint64
}

// Pack lays out a file. It reads the keys and the lengths of the values. The buckets must be in
// the order of their names.
func Pack(pageSize int, buckets []Bucket) (*Packed, error) {
	p := &packer{pageSize: pageSize, next: metaPages}
	root, err := p.writeBuckets(buckets)
	if err != nil {
		return nil, err
	}
	return &Packed{pageSize: pageSize, buckets: buckets, root: root, limit: p.next}, nil
}

// Size returns the size of the file in bytes.
func (f *Packed) Size() int64 { return int64(f.limit) * int64(f.pageSize) }

// WriteTo writes the file. After an error it returns 0, whatever it has written.
func (f *Packed) WriteTo(w io.Writer) (int64, error) {
	p := &packer{pageSize: f.pageSize, out: bufio.NewWriterSize(w, writeBuffer)}
	for id := range uint64(metaPages) {
		if _, err := p.writePage(flagMeta, 0, metaSize, func(b []byte) []byte { return f.appendMeta(b, metaPages-id) }); err != nil {
			return 0, err
		}
	}
	root, err := p.writeBuckets(f.buckets)
	if err != nil {
		return 0, err
	}
	if root != f.root || p.next != f.limit {
		return 0, errors.New("the buckets changed while they were packed")
	}
	if err := p.out.Flush(); err != nil {
		return 0, err
	}
	return f.Size(), nil
}

// appendMeta appends the content of a meta page. bbolt keeps transaction txid in page txid % 2.
func (f *Packed) appendMeta(b []byte, txid uint64) []byte {
	start := len(b)
	for _, v := range [...]uint32{boltMagic, boltVersion, uint32(f.pageSize), 0} {
		b = native.AppendUint32(b, v)
	}
	for _, v := range [...]uint64{f.root, 0, noFreelist, f.limit, txid} {
		b = native.AppendUint64(b, v)
	}
	h := fnv.New64a()
	h.Write(b[start:])
	return native.AppendUint64(b, h.Sum64())
}

const (
	metaPages   = 2
	writeBuffer = 256 << 10
	// maxSlack is the part of a leaf that may stay unused: an eighth. A leaf with more takes the
	// next pair too, and grows by overflow pages.
	maxSlack = 8
	// maxInline is the part of a page up to which a bucket is stored in its parent, as in bbolt.
	maxInline = 4
)

// packer numbers pages in the order in which it writes them, children before their parent.
type packer struct {
	pageSize int
	out      *bufio.Writer // nil while the file is only laid out
	next     uint64        // number of the next page
	page     []byte        // buffer
}

// writeBuckets writes all trees, and returns the root of the tree of buckets.
func (p *packer) writeBuckets(buckets []Bucket) (root uint64, err error) {
	top := tree{packer: p}
	for _, b := range buckets {
		value, err := p.writeBucket(b)
		if err != nil {
			return 0, err
		}
		if err := top.add(leafElement{flags: bucketElement, key: []byte(b.Name), value: value}); err != nil {
			return 0, err
		}
	}
	return top.finish()
}

// writeBucket writes the tree of a bucket, and returns the bucket's value in its parent.
func (p *packer) writeBucket(b Bucket) ([]byte, error) {
	t := tree{packer: p}
	if err := b.ForEach(func(key, value []byte) error { return t.add(leafElement{key: key, value: value}) }); err != nil {
		return nil, err
	}
	value := make([]byte, bucketHeader)
	if len(t.leaves) == 0 && headerSize+t.size <= p.pageSize/maxInline {
		return t.appendLeaf(appendHeader(value, 0, flagLeaf, len(t.pairs), 0)), nil
	}
	root, err := t.finish()
	native.PutUint64(value, root)
	return value, err
}

// pagesFor returns how many pages hold a header and size bytes.
func (p *packer) pagesFor(size int) int { return (headerSize + size + p.pageSize - 1) / p.pageSize }

// writePage writes a page with its overflow pages. content appends size bytes.
func (p *packer) writePage(flags uint16, count, size int, content func([]byte) []byte) (id uint64, err error) {
	id, n := p.next, p.pagesFor(size)
	p.next += uint64(n)
	if p.out == nil {
		return id, nil
	}
	p.page = content(appendHeader(p.page[:0], id, flags, count, n-1))
	p.page = append(p.page, make([]byte, n*p.pageSize-len(p.page))...)
	_, err = p.out.Write(p.page)
	return id, err
}

func appendHeader(b []byte, id uint64, flags uint16, count, overflow int) []byte {
	b = native.AppendUint16(native.AppendUint64(b, id), flags)
	return native.AppendUint32(native.AppendUint16(b, uint16(count)), uint32(overflow))
}

// tree builds one B+tree from pairs in ascending order.
type tree struct {
	*packer
	leaves []branchElement // the leaves that are written
	pairs  []leafElement   // of the next leaf
	size   int             // bytes of pairs, with their elements
}

func (t *tree) add(e leafElement) error {
	size := elementSize + len(e.key) + len(e.value)
	capacity := t.pagesFor(t.size) * t.pageSize
	if slack := capacity - headerSize - t.size; size > slack && slack <= capacity/maxSlack {
		if err := t.writeLeaf(); err != nil {
			return err
		}
	}
	t.pairs, t.size = append(t.pairs, e), t.size+size
	return nil
}

func (t *tree) writeLeaf() error {
	id, err := t.writePage(flagLeaf, len(t.pairs), t.size, t.appendLeaf)
	leaf := branchElement{child: id}
	if len(t.pairs) > 0 {
		leaf.key = bytes.Clone(t.pairs[0].key) // the branches would otherwise map every page of the source again
	}
	t.leaves, t.pairs, t.size = append(t.leaves, leaf), t.pairs[:0], 0
	return err
}

// appendLeaf appends the pairs in the format that leafElements decodes.
func (t *tree) appendLeaf(b []byte) []byte {
	pos := len(t.pairs) * elementSize
	for _, e := range t.pairs {
		for _, v := range [...]uint32{e.flags, uint32(pos), uint32(len(e.key)), uint32(len(e.value))} {
			b = native.AppendUint32(b, v)
		}
		pos += len(e.key) + len(e.value) - elementSize
	}
	for _, e := range t.pairs {
		b = append(append(b, e.key...), e.value...)
	}
	return b
}

// finish writes the last leaf and the branches, and returns the root.
func (t *tree) finish() (root uint64, err error) {
	err = t.writeLeaf()
	level := t.leaves
	for err == nil && len(level) > 1 {
		level, err = t.writeBranches(level)
	}
	if err != nil {
		return 0, err
	}
	return level[0].child, nil
}

// writeBranches writes the parents of one level of a tree. Each has at least two children, which
// bbolt relies on when it deletes.
func (p *packer) writeBranches(level []branchElement) (parents []branchElement, err error) {
	for len(level) > 0 {
		n, size := 0, 0
		for ; n < len(level); n++ {
			more := elementSize + len(level[n].key)
			if n >= 2 && n < len(level)-1 && p.pagesFor(size+more) > 1 {
				break
			}
			size += more
		}
		id, err := p.writePage(flagBranch, n, size, func(b []byte) []byte { return appendBranch(b, level[:n]) })
		if err != nil {
			return nil, err
		}
		parents, level = append(parents, branchElement{key: level[0].key, child: id}), level[n:]
	}
	return parents, nil
}

// appendBranch appends children in the format that branchElements decodes.
func appendBranch(b []byte, children []branchElement) []byte {
	pos := len(children) * elementSize
	for _, e := range children {
		b = native.AppendUint32(native.AppendUint32(b, uint32(pos)), uint32(len(e.key)))
		b = native.AppendUint64(b, e.child)
		pos += len(e.key) - elementSize
	}
	for _, e := range children {
		b = append(b, e.key...)
	}
	return b
}
