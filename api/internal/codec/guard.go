package codec

// A decoded body can take a hundred times its size. So the process decodes only a few bodies of
// more than largeBody bytes at once.
const largeBody = 8 << 10

var turns = make(chan struct{}, 4)

// takeTurn waits until a body may be decoded, and returns the function that ends its turn.
func takeTurn(body []byte) (end func()) {
	if len(body) <= largeBody {
		return func() {}
	}
	turns <- struct{}{}
	return func() { <-turns }
}

// Guard calls decode, which decodes a JSON body with package encoding/json, under the limits of
// DecodeDeep: on depth, on values, and on large bodies at once. It leaves the syntax to decode,
// since the clients of Consul rely on what that package lets pass. decode must not call this package.
func Guard(body []byte, decode func() error) error {
	var values budget
	for i, depth := 0, 0; i < len(body); i++ {
		switch body[i] {
		case '"':
			for i++; i < len(body) && body[i] != '"'; i++ {
				if body[i] == '\\' {
					i++
				}
			}
		case ']', '}':
			depth--
		case '[', '{':
			if depth++; depth > messageDepth {
				return invalid(WholeBody, "the body nests deeper than %d", messageDepth)
			}
			fallthrough
		case ',':
			if err := values.take(); err != nil {
				return err
			}
		}
	}
	defer takeTurn(body)()
	return decode()
}

// countCBOR returns the number of items in a body, if that is well-formed.
func countCBOR(body []byte) (items int) {
	for ; len(body) > 0; items++ {
		major, n, size := body[0]&0xe0, uint64(body[0]&31), 0
		if n >= 24 { // the number follows, or the length is indefinite
			if n <= 27 {
				size = min(1<<(n-24), len(body)-1)
			}
			n = 0
			for _, b := range body[1 : 1+size] {
				n = n<<8 | uint64(b)
			}
		}
		if body = body[1+size:]; major == cborBytes || major == CBORText {
			body = body[min(n, uint64(len(body))):]
		}
	}
	return items
}
