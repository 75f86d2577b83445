package codec

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// itemsPerPiece is how many items of a list are encoded at once. An item has 200 KiB at most.
const itemsPerPiece = 8

// Encoded is the body of a response in JSON or CBOR. Of a large one only the beginning is in
// memory; the rest is encoded piece by piece while it is written.
type Encoded struct {
	Head []byte // the whole body, unless IsLarge

	estimate int    // of the size of a large body
	lists    []list // that follow Head
	media    Media
}

// list is a member of a body that has many items.
type list struct {
	items reflect.Value
	after []byte // the text up to the items of the next list, or to the end
}

// IsLarge reports whether the body has more than Head.
func (e *Encoded) IsLarge() bool { return e.lists != nil }

// maxRetained is about the most memory that the value of a large body keeps alive: 2,000 leases
// whose tags and meta have changed since.
const maxRetained = 32 << 20

// Memory returns about how many bytes the body takes until it is written.
func (e *Encoded) Memory() int {
	if e.IsLarge() {
		return min(e.estimate, maxRetained)
	}
	return len(e.Head)
}

// Size returns the length of the body. That of a large one takes as long as to write it.
func (e *Encoded) Size() (int, error) {
	size := len(e.Head)
	err := e.WriteRest(func(piece []byte) error {
		size += len(piece)
		return nil
	})
	return size, err
}

var errLarge = errors.New("the body is large")

// Encode encodes a body as EncodeJSON or EncodeCBOR do. If it is a struct whose lists make it
// longer than most bytes, the result is large, and the body must not change until it is written.
func Encode(body any, m Media, most int) (e Encoded, err error) {
	if f, ok := body.(CBORForm); ok && m == CBOR {
		if body, err = f.InCBOR(); err != nil {
			return e, err
		}
	}
	if e, err = cutLists(body, m); err != nil || !e.IsLarge() {
		return e, err
	}
	whole, done := slices.Clip(e.Head), 0
	err = e.WriteRest(func(piece []byte) error {
		done++
		size := len(whole) + len(piece)
		if e.estimate = max(size, size/done*e.pieces()); size > most {
			return errLarge
		}
		if size > cap(whole) { // append would copy it many times
			whole = slices.Grow(whole, min(most, e.estimate*9/8)-len(whole))
		}
		whole = append(whole, piece...)
		return nil
	})
	if errors.Is(err, errLarge) {
		return e, nil
	}
	return Encoded{Head: whole, media: m}, err
}

func (e *Encoded) pieces() (n int) {
	for _, l := range e.lists {
		n += l.items.Len()/itemsPerPiece + 1
	}
	return n
}

// cutLists encodes a body with one empty item in place of each long list, and cuts the text there.
func cutLists(body any, m Media) (e Encoded, err error) {
	var names []string
	if v := reflect.ValueOf(body); v.Kind() == reflect.Struct {
		var shell reflect.Value
		for i := range v.NumField() {
			items := v.Field(i)
			if items.Kind() != reflect.Slice || items.Len() <= itemsPerPiece || items.Type().Elem().Kind() == reflect.Uint8 {
				continue
			}
			if !shell.IsValid() {
				shell = reflect.New(v.Type()).Elem()
				shell.Set(v)
			}
			shell.Field(i).Set(reflect.MakeSlice(items.Type(), 1, 1))
			name, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("json"), ",")
			names, e.lists, body = append(names, name), append(e.lists, list{items: items}), shell.Interface()
		}
	}
	e.media = m
	e.Head, err = marshal(body, m)
	for i, text := 0, &e.Head; i < len(e.lists) && err == nil; i++ {
		*text, err = e.lists[i].cut(*text, names[i], m)
		text = &e.lists[i].after
	}
	return e, err
}

// cut returns the text before the items of the list, and keeps the text after them.
func (l *list) cut(text []byte, name string, m Media) (before []byte, err error) {
	standIn, err := marshal(reflect.MakeSlice(l.items.Type(), 1, 1).Interface(), m)
	if err != nil {
		return nil, err
	}
	key, open := AppendCBORText(nil, name), AppendCBORHead(nil, CBORList, uint64(l.items.Len()))
	if m != CBOR {
		key, open, standIn = append(AppendJSONText(nil, name), ':'), []byte("["), bytes.TrimSuffix(standIn, []byte("]\n"))
	}
	before, after, found := bytes.Cut(text, append(key, standIn...))
	if !found {
		return nil, fmt.Errorf("the list %q is not in the encoded body", name)
	}
	l.after = after
	return bytes.Join([][]byte{before, key, open}, nil), nil
}

func marshal(body any, m Media) ([]byte, error) {
	if m == CBOR {
		return MarshalCBOR(body)
	}
	return EncodeJSON(body)
}

// TrimNewline removes the newline at the end of a JSON body.
func (e *Encoded) TrimNewline() {
	last := &e.Head
	if e.IsLarge() {
		last = &e.lists[len(e.lists)-1].after
	}
	if e.media != CBOR {
		*last = (*last)[:len(*last)-1]
	}
}

// WriteRest passes what follows Head to write, which must not keep it.
func (e *Encoded) WriteRest(write func([]byte) error) error {
	if !e.IsLarge() {
		return nil
	}
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	for _, l := range e.lists {
		for i, n := 0, l.items.Len(); i < n; i += itemsPerPiece {
			b.Reset()
			items := l.items.Slice(i, min(i+itemsPerPiece, n)).Interface()
			var err error
			if e.media == CBOR {
				err = cborEncoder.MarshalToBuffer(items, &b)
			} else if err = enc.Encode(items); err == nil {
				b.Truncate(b.Len() - len("]\n"))
			}
			if err != nil {
				return err
			}
			piece := b.Bytes() // its first byte opens a list
			if piece[0] = ','; i == 0 || e.media == CBOR {
				piece = piece[1:]
			}
			if err := write(piece); err != nil {
				return err
			}
		}
		if err := write(l.after); err != nil {
			return err
		}
	}
	return nil
}

// TextSize returns the length of a string in JSON, without quotes, or a little more.
func TextSize(text string) int {
	size := len(text)
	for i := range len(text) {
		switch b := text[i]; {
		case b < ' ' || b == '<' || b == '>' || b == '&':
			size += len(`u0000`)
		case b == '"' || b == '\\':
			size++
		case b == 0xe2: // may begin U+2028 or U+2029
			size += 3
		}
	}
	return size
}

// TextsSize returns the TextSize of all strings in a value, which has no cycle.
func TextsSize(value any) int { return textsSize(reflect.ValueOf(value)) }

func textsSize(v reflect.Value) (size int) {
	switch v.Kind() {
	case reflect.String:
		return TextSize(v.String())
	case reflect.Pointer, reflect.Interface:
		return textsSize(v.Elem())
	case reflect.Slice:
		for i := range v.Len() {
			size += textsSize(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			size += textsSize(v.Field(i))
		}
	case reflect.Map:
		for it := v.MapRange(); it.Next(); {
			size += textsSize(it.Key()) + textsSize(it.Value())
		}
	default:
	}
	return size
}
