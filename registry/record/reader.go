package record

import "encoding/binary"

// Reader decodes the output of the append functions. After the first failure every method returns
// zero values, and Err returns the error. The length of its data bounds its allocations.
type Reader struct {
	data []byte
	bad  bool
}

// NewReader returns a reader of data.
func NewReader(data []byte) Reader { return Reader{data: data} }

// Fail marks the data as malformed.
func (r *Reader) Fail() {
	r.bad = true
	r.data = nil
}

// Failed reports whether the data were found malformed.
func (r *Reader) Failed() bool { return r.bad }

// Err returns ErrMalformed after a failure, or when bytes are left over.
func (r *Reader) Err() error {
	if r.bad || len(r.data) != 0 {
		return ErrMalformed
	}
	return nil
}

// Len returns the number of unread bytes.
func (r *Reader) Len() int { return len(r.data) }

// Peek returns the next byte without reading it, or 0 at the end.
func (r *Reader) Peek() byte {
	if len(r.data) == 0 {
		return 0
	}
	return r.data[0]
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if len(r.data) == 0 {
		r.Fail()
		return 0
	}
	b := r.data[0]
	r.data = r.data[1:]
	return b
}

// Uvarint reads an unsigned varint.
func (r *Reader) Uvarint() uint64 {
	v, n := binary.Uvarint(r.data)
	if n <= 0 {
		r.Fail()
		return 0
	}
	r.data = r.data[n:]
	return v
}

// Uvarint32 reads an unsigned varint that fits 32 bits.
func (r *Reader) Uvarint32() uint32 {
	v := r.Uvarint()
	if v > 1<<32-1 {
		r.Fail()
		return 0
	}
	return uint32(v)
}

// Uvarint16 reads an unsigned varint that fits 16 bits.
func (r *Reader) Uvarint16() uint16 {
	v := r.Uvarint()
	if v > 1<<16-1 {
		r.Fail()
		return 0
	}
	return uint16(v)
}

// Varint reads a signed varint.
func (r *Reader) Varint() int64 {
	v, n := binary.Varint(r.data)
	if n <= 0 {
		r.Fail()
		return 0
	}
	r.data = r.data[n:]
	return v
}

// Flags reads a byte in which only the bits of known may be set.
func (r *Reader) Flags(known byte) byte {
	b := r.Byte()
	if b&^known != 0 {
		r.Fail()
	}
	return b
}

// Count reads how many items follow, each of at least size bytes. It fails for more
// items than the data can hold, so that callers may allocate as many.
func (r *Reader) Count(size int) int {
	n := r.Uvarint()
	if n > uint64(len(r.data)/size) {
		r.Fail()
		return 0
	}
	return int(n)
}

// Bytes reads a length and that many bytes, which alias the data.
func (r *Reader) Bytes() []byte {
	n := r.Count(1)
	b := r.data[:n:n]
	r.data = r.data[n:]
	return b
}

// Next reads n bytes, which alias the data.
func (r *Reader) Next(n int) []byte {
	if n > len(r.data) {
		r.Fail()
		return nil
	}
	b := r.data[:n:n]
	r.data = r.data[n:]
	return b
}

// Text reads a string that AppendString wrote.
func (r *Reader) Text() string { return string(r.Bytes()) }

// Texts reads a list that AppendStrings wrote.
func (r *Reader) Texts() []string {
	// Not ReadList: inlined into another package, that call would move the reader to the heap.
	n := r.Count(1)
	if n == 0 {
		return nil
	}

	list := make([]string, n)
	for i := range list {
		list[i] = r.Text()
	}
	return list
}

// Rest returns all bytes that are left.
func (r *Reader) Rest() []byte {
	b := r.data
	r.data = nil
	return b
}

// ReadList reads a count and that many items, each of at least size bytes. It returns nil for none.
func ReadList[T any](r *Reader, size int, read func() T) []T {
	n := r.Count(size)
	if n == 0 {
		return nil
	}

	list := make([]T, n)
	for i := range list {
		list[i] = read()
	}
	return list
}
