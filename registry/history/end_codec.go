package history

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// Bits of the optional byte that follows the Certificate in an end record.
const (
	endDrained = 1 << iota
	endPinned
	endGranted // the time follows
)

func appendEnd(dst []byte, c *End) []byte {
	dst = record.AppendString(append(dst, record.Version), c.Key)
	dst = lease.AppendEndRecord(binary.AppendUvarint(dst, c.ended), &c.EndRecord)
	if flags := record.Bit(c.Drained, endDrained) | record.Bit(c.pinned, endPinned) | record.Bit(c.Granted != 0, endGranted); flags != 0 {
		dst = append(dst, flags)
	}
	if c.Granted != 0 {
		dst = binary.AppendVarint(dst, c.Granted)
	}
	return dst
}

func readEnd(r *record.Reader) *End {
	c := &End{Key: r.Text(), ended: r.Uvarint(), EndRecord: lease.ReadEndRecord(r), stored: true}
	if r.Len() > 0 {
		flags := r.Flags(endDrained | endPinned | endGranted)
		c.Drained, c.pinned = flags&endDrained != 0, flags&endPinned != 0
		if flags&endGranted != 0 {
			c.Granted = r.Varint()
		}
	}
	return c
}
