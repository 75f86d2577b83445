package render

import (
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/rtt"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// leaseColumn is a field of wire.Lease.
type leaseColumn struct {
	index     int
	name, key string // key is the name in JSON, with a comma before it
	omitEmpty bool   // only from a whole lease
}

// leaseColumns are the fields of a live lease, in the order of wire.Lease.
var leaseColumns = func() (columns []leaseColumn) {
	for f := range reflect.TypeFor[wire.Lease]().Fields() {
		if name, options, _ := strings.Cut(f.Tag.Get("json"), ","); name != "certificate" {
			columns = append(columns, leaseColumn{f.Index[0], name, `,"` + name + `":`, options == "omitempty"})
		}
	}
	return columns
}()

// IsLeaseField reports whether a live lease has a field of this name.
func IsLeaseField(name string) bool {
	return slices.ContainsFunc(leaseColumns, func(c leaseColumn) bool { return c.name == name })
}

// columnsOf returns the columns of these fields in the order given, or all columns for nil.
func columnsOf(fields []string) []leaseColumn {
	if fields == nil {
		return leaseColumns
	}
	columns := make([]leaseColumn, len(fields))
	for i, name := range fields {
		columns[i] = leaseColumns[slices.IndexFunc(leaseColumns, func(c leaseColumn) bool { return c.name == name })]
		columns[i].omitEmpty = false
	}
	return columns
}

// Rows is a page of rows from the registry. Its memory is pooled.
type Rows struct {
	List []query.Row

	// The row that AppendJSON is writing.
	lease    lease.Lease
	shown    wire.Lease
	value    reflect.Value // of shown
	pointers []any         // to the fields of shown
}

var rowSets = sync.Pool{New: func() any {
	l := new(Rows)
	l.value = reflect.ValueOf(&l.shown).Elem()
	for _, field := range l.value.Fields() {
		l.pointers = append(l.pointers, field.Addr().Interface())
	}
	return l
}}

// NewRows returns an empty page, which the caller releases.
func NewRows() *Rows { return rowSets.Get().(*Rows) }

// Release clears the page and returns it to the pool.
func (l *Rows) Release() {
	tags, meta := l.lease.Spec.Tags, l.lease.Spec.Meta
	clear(l.List)
	clear(tags)
	clear(meta)
	l.List, l.shown, l.lease = l.List[:0], wire.Lease{}, lease.Lease{Spec: lease.Spec{Tags: tags, Meta: meta}}
	rowSets.Put(l)
}

// Leases returns the rows as leases.
func (l *Rows) Leases(rtts *rtt.Hints) []wire.Lease {
	shown := make([]wire.Lease, len(l.List))
	for i := range l.List {
		l.List[i].CopyTo(&l.lease)
		shown[i] = Lease(&l.lease, l.List[i].RemainingMS, rtts.Of(l.lease.Epoch))
		shown[i].Flapping = l.List[i].Flapping
	}
	return shown
}

// Typical sizes in JSON, in bytes.
const (
	pageHead  = 512
	wholeSize = 440 // of a lease
	fieldSize = 48

	typicalRow = 256 // not in JSON, but by query.Row.Size
)

// Size estimates the size in JSON of a page with these fields, nil for all.
func (l *Rows) Size(fields []string) int {
	size := pageHead + len(l.List)*fieldSize*len(fields)
	if fields == nil {
		size += len(l.List) * wholeSize
	}
	if fields == nil || slices.Contains(fields, "meta") || slices.Contains(fields, "tags") || slices.Contains(fields, "profile") {
		for i := range l.List {
			size += l.extraSize(&l.List[i])
		}
	}
	return size
}

// Fit removes the rows, from the index from on, that do not fit into so many bytes of JSON, but
// leaves at least one. It returns the bytes that remain, and whether it removed any.
func (l *Rows) Fit(from, bytes int) (left int, cut bool) {
	for i := from; i < len(l.List); i++ {
		if bytes <= 0 && i > from {
			clear(l.List[i:])
			l.List = l.List[:i]
			return bytes, true
		}
		bytes -= wholeSize + l.extraSize(&l.List[i])
	}
	return bytes, false
}

// extraSize returns how much larger than wholeSize a row is, unless it is typical.
func (l *Rows) extraSize(row *query.Row) int {
	if row.Size() <= typicalRow {
		return 0
	}
	row.Spec(&l.lease.Spec)
	return SpecSize(&l.lease.Spec)
}

// SpecSize returns the size in JSON of the texts of a lease.
func SpecSize(spec *lease.Spec) int {
	size := codec.TextSize(spec.Address) + codec.TextSize(spec.Service) + codec.TextSize(spec.Owner) + len(spec.Person.Profile)
	for _, tag := range spec.Tags {
		size += codec.TextSize(tag) + len(`"",`)
	}
	for _, p := range spec.Meta {
		size += codec.TextSize(p.Key) + codec.TextSize(p.Value) + len(`"":"",`)
	}
	return size
}

// AppendJSON appends the rows with these fields, nil for all, separated by commas. It writes
// the same bytes as encoding/json, and does not allocate for a typical row.
func (l *Rows) AppendJSON(dst []byte, fields []string, rtts *rtt.Hints) []byte {
	columns := columnsOf(fields)
	for i := range l.List {
		row := &l.List[i]
		row.CopyTo(&l.lease)
		l.shown = mapLease(&l.lease, row.RemainingMS, rtts.Of(row.Epoch))
		l.shown.Flapping = row.Flapping
		dst = l.appendShown(codec.AppendComma(dst, i), columns, &l.lease.Spec)
	}
	return dst
}

// appendShown appends l.shown, with the meta and profile of spec.
func (l *Rows) appendShown(dst []byte, columns []leaseColumn, spec *lease.Spec) []byte {
	start := len(dst)
	for j := range columns {
		if c, profile := &columns[j], spec.Person.Profile; profile != "" && c.name == "profile" {
			dst = append(append(dst, c.key...), profile...)
		} else if !c.omitEmpty || !l.value.Field(c.index).IsZero() {
			dst = l.appendField(append(dst, c.key...), l.pointers[c.index], spec)
		}
	}
	dst[start] = '{'
	return append(dst, '}')
}

// appendField appends a field of l.shown. A type without a case takes the slow path.
func (l *Rows) appendField(dst []byte, field any, spec *lease.Spec) []byte {
	switch v := field.(type) {
	case *string:
		return AppendString(dst, *v)
	case *uint64:
		return strconv.AppendUint(dst, *v, 10)
	case *int64:
		return strconv.AppendInt(dst, *v, 10)
	case *int:
		return strconv.AppendInt(dst, int64(*v), 10)
	case *bool:
		return strconv.AppendBool(dst, *v)
	case *wire.Time:
		return appendTime(dst, int64(*v))
	case **wire.RTT:
		return appendRTT(dst, *v)
	case **wire.Parent:
		if p := *v; p != nil {
			return append(appendUint(appendText(dst, `{"id":`, p.ID), `,"epoch":`, p.Epoch), '}')
		}
	case **wire.Check:
		if *v == nil {
			return append(dst, "null"...)
		}
	}
	switch field { // by address, since Meta comes from spec
	case &l.shown.Tags:
		return appendTags(dst, l.shown.Tags)
	case &l.shown.Meta:
		return appendMeta(dst, spec.Meta)
	}
	return appendAny(dst, field)
}

// projected is an AlivePage whose leases have only some of their fields.
type projected struct {
	Revision   uint64           `json:"revision"`
	Count      int              `json:"count"`
	Alive      []map[string]any `json:"alive"`
	NextCursor string           `json:"next_cursor,omitempty"`
}

// Project returns a page with these fields of each lease, nil for all, but none of except.
func Project(page wire.AlivePage, fields []string, except ...string) any {
	p := projected{page.Revision, page.Count, make([]map[string]any, len(page.Alive)), page.NextCursor}
	columns := slices.DeleteFunc(slices.Clone(columnsOf(fields)), func(c leaseColumn) bool { return slices.Contains(except, c.name) })
	for i := range page.Alive {
		p.Alive[i] = make(map[string]any, len(columns))
		for _, c := range columns {
			if v := reflect.ValueOf(&page.Alive[i]).Elem().Field(c.index); !c.omitEmpty || !v.IsZero() {
				p.Alive[i][c.name] = v.Interface()
			}
		}
	}
	return p
}

// presentFields are the fields of a lease that have no value for a moment of the past:
// those that renewals change, and hints of the answering node.
var presentFields = []string{"seq", "expires_in_ms", "renewed_at", "renewals", "missed", "late", "flapping", "rtt_ms"}

// ProjectPast is Project for a moment of the past.
func ProjectPast(page wire.AlivePage, fields []string) any {
	return Project(page, fields, presentFields...)
}
