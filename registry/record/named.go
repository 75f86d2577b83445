package record

import "strings"

// A named record is of KindMeta. Its key is a prefix such as "hold", a namespace and a name.

// CutNamedKey returns the namespace and the name in a key, if it has that prefix.
func CutNamedKey(key, prefix string) (ns, name string, ok bool) {
	rest, found := strings.CutPrefix(key, prefix)
	r := NewReader([]byte(rest))
	ns, name = r.Text(), string(r.Rest())
	return ns, name, found && !r.Failed()
}

// Changes lists the named records of one prefix that changed since the last flush. The zero value
// is an empty list.
type Changes struct {
	stored map[namedKey]bool // whether the store has the record
	bytes  int
}

type namedKey struct{ ns, name string }

// Note adds a record. stored says whether the store has it; only the first call for a record counts.
func (c *Changes) Note(ns, name string, stored bool) {
	if _, known := c.stored[namedKey{ns, name}]; known {
		return
	}
	if c.stored == nil {
		c.stored = make(map[namedKey]bool)
	}
	c.stored[namedKey{ns, name}] = stored
	c.bytes += len(ns) + len(name) + Overhead
}

// Size returns about how many bytes Flush would write.
func (c *Changes) Size() int { return c.bytes }

// Flush writes the records and empties the list. encode returns nil for a record that no longer exists.
func (c *Changes) Flush(w *Writer, prefix string, encode func(ns, name string) []byte) {
	for key, stored := range c.stored {
		if value := encode(key.ns, key.name); value != nil || stored {
			w.Put(KindMeta, append(AppendString(append([]byte(nil), prefix...), key.ns), key.name...), value)
		}
	}
	*c = Changes{}
}
