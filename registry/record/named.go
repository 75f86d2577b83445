package record

import "strings"

// namedKey identifies a named record, which is of KindMeta. The stored key consists of a prefix such
// as "hold", the namespace and the name.
type namedKey struct{ ns, name string }

func (k namedKey) encode(prefix string) []byte {
	dst := append([]byte(nil), prefix...)
	dst = AppendString(dst, k.ns)
	return append(dst, k.name...)
}

// CutNamedKey returns the namespace and the name in a key, if it has that prefix.
func CutNamedKey(key, prefix string) (ns, name string, ok bool) {
	rest, found := strings.CutPrefix(key, prefix)
	r := NewReader([]byte(rest))
	ns = r.Text()
	name = string(r.Rest())
	return ns, name, found && !r.Failed()
}

// Changes lists the named records of one prefix that changed since the last flush. The zero value
// is an empty list.
type Changes struct {
	stored map[namedKey]bool // whether the store has the record
	bytes  int
}

// Note adds a record. stored says whether the store has it; only the first call for a record counts.
func (c *Changes) Note(ns, name string, stored bool) {
	key := namedKey{ns, name}
	if _, known := c.stored[key]; known {
		return
	}

	if c.stored == nil {
		c.stored = make(map[namedKey]bool)
	}
	c.stored[key] = stored
	c.bytes += len(ns) + len(name) + Overhead
}

// Size returns about how many bytes Flush would write.
func (c *Changes) Size() int { return c.bytes }

// Flush writes the records and empties the list. encode returns nil for a record that no longer exists.
func (c *Changes) Flush(w *Writer, prefix string, encode func(ns, name string) []byte) {
	for key, stored := range c.stored {
		value := encode(key.ns, key.name)
		if value != nil || stored {
			w.Put(KindMeta, key.encode(prefix), value)
		}
	}
	*c = Changes{}
}
