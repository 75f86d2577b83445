// Package digest has the hash functions of the registry's digest. Replicas compare their digests,
// so the results must be the same on every machine and in every release.
package digest

import (
	"math/bits"
	"unsafe"
)

// Odd constants of the wyhash family, to begin a hash with.
const (
	SeedA = 0xa0761d6478bd642f
	SeedB = 0xe7037ed1a0b428db
	SeedC = 0x8ebc6af09c88c6e3
)

// Mix is a fast hash of two words. It folds their 128-bit product.
func Mix(a, b uint64) uint64 {
	high, low := bits.Mul64(a^SeedA, b^SeedB)
	return high ^ low
}

// MixString adds the bytes of s and its length to a hash.
func MixString(h uint64, s string) uint64 {
	b := unsafe.Slice(unsafe.StringData(s), len(s))
	for len(b) >= 8 {
		h = Mix(h, uint64(b[0])|uint64(b[1])<<8|uint64(b[2])<<16|uint64(b[3])<<24|
			uint64(b[4])<<32|uint64(b[5])<<40|uint64(b[6])<<48|uint64(b[7])<<56)
		b = b[8:]
	}
	var last uint64
	for i, c := range b {
		last |= uint64(c) << (8 * i)
	}
	return Mix(Mix(h, last), uint64(len(s))^SeedC)
}
