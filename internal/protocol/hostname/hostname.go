// Package hostname records in a lease which host its holder runs on, and compares the names of hosts.
package hostname

import (
	"maps"
	"os"
	"strings"
)

// MetaKey is the key of the host name in the meta of a lease.
const MetaKey = "rollcall_host"

// Name returns the name of this host as a valid value of a meta, or "" if it is not known. No system
// has names that are too long for one.
func Name() string {
	name, _ := os.Hostname() // it is optional
	return strings.ToValidUTF8(name, "?")
}

// AddTo returns a copy of meta with the name of this host. It returns meta itself if that already has
// the key, or has no space for it within maxPairs.
func AddTo(meta map[string]string, maxPairs int) map[string]string {
	name := Name()
	if _, given := meta[MetaKey]; given || name == "" || len(meta) >= maxPairs {
		return meta
	}

	added := map[string]string{MetaKey: name}
	maps.Copy(added, meta)
	return added
}

// Short returns a name in lower case and without its domain. Names such as 10.0.0.5 and worker.2 have
// no domain, because no top-level domain begins with a digit.
func Short(name string) string {
	name = strings.ToLower(name)
	if last := name[strings.LastIndexByte(name, '.')+1:]; last != "" && last[0] <= '9' {
		return name
	}

	short, _, _ := strings.Cut(name, ".")
	return short
}

// Same reports whether two names can mean one host. DB1 is db1.eu.example.com, but db1.us.example.com is not.
func Same(a, b string) bool {
	return strings.EqualFold(a, b) || strings.EqualFold(Short(a), b) || strings.EqualFold(a, Short(b))
}

// Label returns the short name as the id of a lock's contender has it, which keeps only the end of a long one.
func Label(name string) string {
	const maxLabel = 26
	short := Short(name)
	return strings.TrimLeft(short[max(0, len(short)-maxLabel):], "-")
}
