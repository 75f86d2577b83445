package wire

import (
	"encoding/json"
	"fmt"
	"testing"
)

func TestATokenReadsBackAndAnyTypoIsNoticed(t *testing.T) {
	for _, pin := range []Pin{{}, {1, 2, 3}} {
		c := NewCredential(pin)
		text := c.Text()
		if got, err := ParseCredential(text); err != nil || got != c {
			t.Fatalf("%s reads as %s, %v", text, got.Text(), err)
		}
		for i := range text {
			changed := []byte(text)
			changed[i] ^= 1
			for _, wrong := range []string{text[:i], text[:i] + text[i+1:], text[:i] + "\n" + text[i:], string(changed)} {
				if _, err := ParseCredential(wrong); err == nil {
					t.Errorf("%q is taken for %q", wrong, text)
				}
			}
		}
	}
}

func TestTheHashOfATokenCoversIDAndKeyButNotThePin(t *testing.T) {
	hash := Credential{ID: "a", Key: [32]byte{1}}.Hash()
	if (Credential{ID: "a", Key: [32]byte{1}, Pin: Pin{1}}).Hash() != hash {
		t.Error("the pin changes the hash")
	}
	if (Credential{ID: "b", Key: [32]byte{1}}).Hash() == hash || (Credential{ID: "a", Key: [32]byte{2}}).Hash() == hash {
		t.Error("another token has the same hash")
	}
}

func TestAPrintedCredentialShowsOnlyItsID(t *testing.T) {
	c := Credential{ID: "a", Key: [32]byte{1}}
	encoded, err := json.Marshal(c)
	if got := fmt.Sprintf("%v %#v %x %s", c, &c, c, encoded); err != nil || got != `token a token a token a {"ID":"a"}` {
		t.Errorf("printed as %s, %v", got, err)
	}
}

func FuzzCredential(f *testing.F) {
	f.Add(Credential{ID: FirstTokenID}.Text())
	f.Add(Credential{ID: "0a", Pin: Pin{1}}.Text())
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := ParseCredential(text); err == nil && (c.Text() != text || !IsTokenID(c.ID)) {
			t.Errorf("%q reads as %q", text, c.Text())
		}
	})
}
