package record

import "slices"

// The size of a Writer's blocks. They are smaller if little is written.
const (
	blockMax = 64 << 10
	blockMin = 2 << 10
)

// Writer passes the records of one flush to the store. To save allocations, keys and values may be
// parts of larger blocks: append one to Buffer, and pass the result to Keep. Blocks are not reused.
type Writer struct {
	put  func(kind Kind, key, value []byte)
	size int    // of a block
	free []byte // empty; its capacity is the rest of the current block
}

// NewWriter returns a writer that calls put. bytes estimates the size of the flush.
func NewWriter(bytes int, put func(kind Kind, key, value []byte)) *Writer {
	return &Writer{put: put, size: min(max(bytes, blockMin), blockMax)}
}

// Put writes a record, or deletes it if value is nil. The store keeps key and value.
func (w *Writer) Put(kind Kind, key, value []byte) { w.put(kind, key, value) }

// Buffer returns an empty slice to append one key or value to.
func (w *Writer) Buffer() []byte {
	if cap(w.free) < w.size/16 {
		w.free = make([]byte, 0, w.size)
	}
	return w.free
}

// Keep returns the bytes that were appended to the last Buffer, and protects them from later ones.
func (w *Writer) Keep(b []byte) []byte {
	if len(b) <= cap(w.free) {
		w.free = w.free[len(b):len(b)]
	} else { // append has moved them out of the block
		w.free = nil
	}
	return slices.Clip(b)
}
