package render

import "github.com/rollcall/rollcall/api/wire"

// WaitingPage is a wire.WaitingPage that can be encoded as JSON and as CBOR.
type WaitingPage = DeadPage

// OwnerMessage is a wire.OwnerMessage that can be encoded as JSON and as CBOR.
type OwnerMessage wire.OwnerMessage

func (m OwnerMessage) InCBOR() (any, error) {
	if m.Message == nil {
		return wire.OwnerMessage(m), nil
	}
	message, err := messageInCBOR(m.Message)
	return struct {
		ID      string      `json:"id"`
		State   string      `json:"state"`
		Message cborMessage `json:"message"`
	}{m.ID, m.State, message}, err
}
