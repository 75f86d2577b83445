// Package private lets a type of the SDK share a value with the other packages of this module,
// without an exported field or method.
//
// The type embeds a [Field] through an unexported alias, and so has Field's unexported method:
//
//	type shared = private.Field[*engine]
//
//	type Client struct{ shared }
//
// Then Of(client) returns the *engine. Other modules cannot import this package.
package private

// Field holds the shared value.
type Field[T any] struct{ value T }

// NewField returns a Field with this value.
func NewField[T any](value T) Field[T] { return Field[T]{value} }

func (f Field[T]) sharedValue() T { return f.value }

// Of returns the value of the Field that owner embeds.
func Of[T any](owner interface{ sharedValue() T }) T { return owner.sharedValue() }

func (f *Field[T]) setSharedValue(value T) { f.value = value }

// Set replaces the value of the Field that owner embeds.
func Set[T any](owner interface{ setSharedValue(T) }, value T) { owner.setSharedValue(value) }
