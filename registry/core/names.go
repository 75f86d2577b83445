package core

// NameOf returns the name of an enumerated value, or "" if it has none.
func NameOf[T ~uint8](names []string, v T) string {
	if int(v) < len(names) {
		return names[v]
	}
	return ""
}
