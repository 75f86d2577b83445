package record

// Cutter reads an encoded string without copying. Unlike Reader it does not check its input, so it
// is only for strings that this process has encoded or checked.
type Cutter string

// Uvarint reads an unsigned varint.
func (c *Cutter) Uvarint() uint64 {
	var v uint64
	for i := 0; ; i++ {
		b := (*c)[i]
		v |= uint64(b&0x7f) << (7 * i)
		if b < 0x80 {
			*c = (*c)[i+1:]
			return v
		}
	}
}

// Varint reads a signed varint.
func (c *Cutter) Varint() int64 {
	u := c.Uvarint()
	return int64(u>>1) ^ -int64(u&1)
}

// Text reads a string that AppendString wrote. The result shares the memory of c.
func (c *Cutter) Text() string {
	n := c.Uvarint()
	s := string((*c)[:n])
	*c = (*c)[n:]
	return s
}
