package registry

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

// Versions of the encodings that are logged or sent to other nodes. A decoder refuses
// all other versions.
const (
	entryVersion   = 1
	resultsVersion = 2 // beats in runs
)

// Append appends the encoded entry: a version byte, the stamp, and the
// commands, each with its length.
func (e *Entry) Append(dst []byte) []byte {
	dst = append(dst, entryVersion)
	dst = binary.AppendVarint(dst, e.Wall)
	dst = binary.AppendUvarint(dst, uint64(e.Advance))
	dst = record.AppendString(dst, e.Proposer)
	return appendCommands(dst, e.Commands)
}

// DecodeEntry decodes an entry. Beats alias data; strings do not. The error is
// [record.ErrMalformed].
func DecodeEntry(data []byte) (Entry, error) { return decodeEntry(newReader(data)) }

func decodeEntry(r reader) (Entry, error) {
	if r.Byte() != entryVersion {
		return Entry{}, fmt.Errorf("decode entry: version: %w", record.ErrMalformed)
	}

	e := Entry{
		Wall:     r.Varint(),
		Advance:  r.Uvarint32(),
		Proposer: r.Text(),
	}
	e.Commands = r.commands()
	if err := r.err(); err != nil {
		return Entry{}, fmt.Errorf("decode entry: %w", err)
	}
	return e, nil
}

// DecodeReplayed decodes an entry at or below the index of a loaded state. Of such an
// entry only renewals, and changes of the rules for them, have an effect; every other
// command is nil.
func DecodeReplayed(data []byte) (Entry, error) {
	return decodeEntry(reader{Reader: record.NewReader(data), replayed: true})
}

// AppendCommands appends commands as an Entry holds them, for the forwarding
// stream.
func AppendCommands(dst []byte, commands []Command) []byte {
	dst = append(dst, entryVersion)
	return appendCommands(dst, commands)
}

// DecodeCommands decodes what AppendCommands made. Beats alias data. The error
// is [record.ErrMalformed].
func DecodeCommands(data []byte) ([]Command, error) {
	r := newReader(data)
	if r.Byte() != entryVersion {
		return nil, fmt.Errorf("decode commands: version: %w", record.ErrMalformed)
	}

	commands := r.commands()
	if err := r.err(); err != nil {
		return nil, fmt.Errorf("decode commands: %w", err)
	}
	return commands, nil
}

// reader decodes commands, results and the records of leases. What it allocates is bounded by the
// length of its data, and by maxBeatResults.
type reader struct {
	record.Reader
	beatResultCount int // the number of beat results decoded so far
	// replayed skips the commands that have no effect in a replay (see isReplayed).
	replayed bool
	newer    uint32 // a rules level that this program does not know, or 0
}

func newReader(data []byte) reader { return reader{Reader: record.NewReader(data)} }

// err returns record.ErrMalformed after a fault or when bytes are left over, and
// ErrNewerRules when the data need a newer program.
func (r *reader) err() error {
	if r.newer > 0 {
		return newerRules(r.newer)
	}
	return r.Err()
}

const (
	// lengthSize is the size of the length that precedes each command.
	lengthSize = 4
	// commandHead is the size of a command's length and kind.
	commandHead = lengthSize + 1
)

func appendCommands(dst []byte, commands []Command) []byte {
	dst = slices.Grow(dst, expectedBytes(commands))
	dst = binary.AppendUvarint(dst, uint64(len(commands)))
	for _, c := range commands {
		start := len(dst)
		dst = append(dst, 0, 0, 0, 0) // the length is filled in below
		dst = c.encode(dst)
		binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-lengthSize))
	}
	return dst
}

// expectedBytes returns about how many bytes the beats, grants and messages among the commands
// take. They are reserved at once, so that a large batch is not copied while it grows.
func expectedBytes(commands []Command) (n int) {
	for _, c := range commands {
		if r, ok := c.(*Renew); ok {
			n += len(r.Beats) + len(r.NS) + 2*commandHead
		} else if GrowsState(c) {
			n += c.size()
		}
	}
	if n > 0 {
		n += 64 // for the other fields of the entry
	}
	return n
}

func (r *reader) commands() []Command {
	n := r.Count(commandHead)
	if n == 0 {
		return nil
	}

	commands := make([]Command, 0, n)
	for ; n > 0 && !r.Failed(); n-- {
		commands = append(commands, r.framedCommand())
	}
	return commands
}

// framedCommand reads the length of a command and the command.
func (r *reader) framedCommand() Command {
	if r.Len() < commandHead {
		r.Fail()
		return nil
	}
	size := uint64(binary.BigEndian.Uint32(r.Next(lengthSize)))
	if size > uint64(r.Len()) {
		r.Fail()
		return nil
	}

	body := newReader(r.Next(int(size)))
	if r.replayed && !body.isReplayed() {
		return nil
	}

	c := body.command()
	r.newer = max(r.newer, body.newer)
	if c == nil || body.err() != nil {
		r.Fail()
	}
	return c
}

// isReplayed reports whether the next command has an effect in a replay: it renews leases, or
// changes how renewals are applied.
func (r *reader) isReplayed() bool {
	if r.Len() == 0 {
		return true // the caller decodes it, which fails
	}
	kind := commandKind(r.Peek())
	return kind == kindRenew || kind == kindRenewNamed || kind == kindSetRules
}

func (r *reader) messageID() (id mail.MessageID) {
	copy(id[:], r.Next(len(id)))
	return id
}

func appendMessageIDs(dst []byte, ids []mail.MessageID) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(ids)))
	for i := range ids {
		dst = append(dst, ids[i][:]...)
	}
	return dst
}

func (r *reader) messageIDs() []mail.MessageID {
	return record.ReadList(&r.Reader, len(mail.MessageID{}), r.messageID)
}
