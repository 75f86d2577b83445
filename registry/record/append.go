package record

import "encoding/binary"

// AppendUvarints appends unsigned varints.
func AppendUvarints(dst []byte, values ...uint64) []byte {
	for _, v := range values {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

// AppendString appends the length and the bytes of a string.
func AppendString(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// AppendStrings appends the length of a list and its strings.
func AppendStrings(dst []byte, list []string) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(list)))
	for _, s := range list {
		dst = AppendString(dst, s)
	}
	return dst
}

// Bit returns bit if set is true, and otherwise 0.
func Bit(set bool, bit byte) byte {
	if set {
		return bit
	}
	return 0
}

// StringsSize returns about how many bytes AppendStrings appends.
func StringsSize(list []string) (n int) {
	for _, s := range list {
		n += len(s) + 2
	}
	return n
}
