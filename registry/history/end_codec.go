package history

import (
	"encoding/binary"

	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/record"
)

// Bits of the optional byte that follows the EndRecord in a stored End.
const (
	endDrained = 1 << iota
	endPinned
	endGranted // the time follows
)

func appendEnd(dst []byte, end *End) []byte {
	dst = append(dst, record.Version)
	dst = record.AppendString(dst, end.Key)
	dst = binary.AppendUvarint(dst, end.ended)
	dst = lease.AppendEndRecord(dst, &end.EndRecord)

	flags := record.Bit(end.Drained, endDrained) |
		record.Bit(end.pinned, endPinned) |
		record.Bit(end.Granted != 0, endGranted)
	if flags != 0 {
		dst = append(dst, flags)
	}
	if end.Granted != 0 {
		dst = binary.AppendVarint(dst, end.Granted)
	}
	return dst
}

// readEnd reads what appendEnd wrote after the version byte.
func readEnd(r *record.Reader) *End {
	end := &End{stored: true}
	end.Key = r.Text()
	end.ended = r.Uvarint()
	end.EndRecord = lease.ReadEndRecord(r)

	if r.Len() > 0 {
		flags := r.Flags(endDrained | endPinned | endGranted)
		end.Drained = flags&endDrained != 0
		end.pinned = flags&endPinned != 0
		if flags&endGranted != 0 {
			end.Granted = r.Varint()
		}
	}
	return end
}
