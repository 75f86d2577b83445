package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/rollcall/rollcall/raftstore/damage"
	"github.com/rollcall/rollcall/raftstore/internal/format"
)

// seatsName is the file that lists the servers that vote if all of them run.
const seatsName = "seats"

func encodeSeats(ids []string) []byte {
	text := []byte(strings.Join(ids, " "))
	return fmt.Appendf(text, " %08x\n", crc32.Checksum(text, format.Castagnoli))
}

// Seats returns the server ids that SetSeats has stored, if any.
func (d *Dir) Seats() ([]string, error) {
	path := filepath.Join(d.path, seatsName)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, explainPermission(err, d.path)
	}

	fields := strings.Fields(string(b))
	ids := fields[:max(len(fields)-1, 0)] // without the checksum
	if !bytes.Equal(b, encodeSeats(ids)) {
		return nil, &damage.Error{Path: path, Problem: "damaged", Remedy: "delete this file"}
	}
	return ids, nil
}

// SetSeats stores server ids durably. Calls must not overlap.
func (d *Dir) SetSeats(ids []string) error { return d.writeFile(seatsName, encodeSeats(ids)) }
