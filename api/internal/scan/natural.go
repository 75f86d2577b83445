package scan

import "cmp"

// CompareNatural orders names as people do: web-2 before web-10. Of two runs of digits at the same
// place the shorter comes first, so only equal names compare as equal.
func CompareNatural(a, b string) int {
	i := 0
	for i+8 <= len(a) && i+8 <= len(b) && a[i:i+8] == b[i:i+8] { // names of pods share long prefixes
		i += 8
	}
	for i < len(a) && i < len(b) && a[i] == b[i] {
		i++
	}
	da, db := countDigits(a[i:]), countDigits(b[i:])
	bothHaveDigits := da > 0 && db > 0
	continuesNumber := i > 0 && isDigit(a[i-1])
	if da != db && (bothHaveDigits || continuesNumber) {
		return cmp.Compare(da, db)
	}
	if i == len(a) || i == len(b) {
		return cmp.Compare(len(a), len(b))
	}
	return cmp.Compare(a[i], b[i])
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func countDigits(s string) (n int) {
	for n < len(s) && isDigit(s[n]) {
		n++
	}
	return n
}
