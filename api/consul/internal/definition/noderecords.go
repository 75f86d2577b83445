package definition

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

// maxNodeChecks is the number of checks in the record of an agent's node, without maintenance.
const maxNodeChecks = 64

// maxSentRecord is the size in bytes of a record before the fields that servers ignore are removed.
const maxSentRecord = 2 * catalog.MaxRecordBytes

// ParseNodeRecords checks the records that the agent of a node sends. nil removes a record.
func ParseNodeRecords(node string, given map[string]json.RawMessage) (map[string]*catalog.Record, error) {
	if len(given) > wire.MaxNodeRecords {
		return nil, problem.Invalid("records", "records: want at most %d", wire.MaxNodeRecords)
	}
	records := make(map[string]*catalog.Record, len(given))
	for key, data := range given {
		r, err := parseNodeRecord(node, key, data)
		if err != nil {
			return nil, problem.Invalid("records", "records: %s: %s", problem.Quote(key), wire.FitReason(err.Error()))
		}
		records[key] = r
	}
	return records, nil
}

// parseNodeRecord keeps only what an agent may decide, and ignores the fields of newer agents.
func parseNodeRecord(node, key string, data []byte) (*catalog.Record, error) {
	var given *catalog.Record
	if len(data) > maxSentRecord {
		return nil, fmt.Errorf("want at most %d bytes", catalog.MaxRecordBytes)
	}
	if err := codec.Guard(data, func() error { return json.Unmarshal(data, &given) }); err != nil {
		return nil, err
	}
	if given == nil {
		if !strings.HasPrefix(key, catalog.ServicePrefix) && key != catalog.NodeKey(node) {
			return nil, errors.New("only a service can be removed: the node ends with the lease of its agent")
		}
		return nil, nil
	}
	r := &catalog.Record{OnNode: node, ByAgent: true, Service: given.Service, Node: given.Node, Checks: given.Checks}
	wantKey, mostChecks := catalog.NodeKey(node), maxNodeChecks
	var err error
	switch {
	case (r.Service == nil) == (r.Node == nil):
		err = errors.New("want either a Service or a Node")
	case r.Service != nil:
		r.Failure, r.Run, err = wire.FitReason(given.Failure), given.Run, normalizeService(r.Service)
		wantKey, mostChecks = catalog.ServiceKey(node, r.Service.ID), catalog.MaxChecks
	case !isAddress(r.Node.Address) || len(r.Node.Meta) > maxMeta:
		err = fmt.Errorf("want an address that clients can reach, and at most %d pairs of meta", maxMeta)
	default:
		r.Node.Node, r.Node.Datacenter, r.Node.Indexes = "", "", catalog.Indexes{}
		r.KeepDead = min(max(given.KeepDead, 0), catalog.MaxKeepDead)
	}
	if err := cmp.Or(err, normalizeCopiedChecks(r.Checks, mostChecks)); err != nil {
		return nil, err
	}
	if key != wantKey {
		return nil, fmt.Errorf("the key of this record is %q", wantKey)
	}
	if data, err = json.Marshal(r); err == nil && len(data) > catalog.MaxRecordBytes {
		err = fmt.Errorf("want at most %d bytes", catalog.MaxRecordBytes)
	}
	return r, err
}

// normalizeCopiedChecks checks the checks of an agent, and removes their timers and probes.
func normalizeCopiedChecks(checks []catalog.Check, most int) error {
	if slices.ContainsFunc(checks, catalog.Check.IsMaintenance) {
		most++
	}
	if len(checks) > most {
		return fmt.Errorf("want at most %d checks", most)
	}
	for i := range checks {
		c := &checks[i]
		c.Status, c.Output = cmp.Or(c.Status, catalog.Critical), catalog.CutOutput(c.Output)
		c.TTL, c.Expired, c.Probe, c.CriticalSince, c.DeregisterAfter = 0, false, nil, 0, max(0, c.DeregisterAfter)
		if err := validateCheck(c); err != nil {
			return err
		}
		if c.ID == SerfHealth || slices.ContainsFunc(checks[:i], func(other catalog.Check) bool { return other.ID == c.ID }) {
			return fmt.Errorf("the check ID %q is reserved or repeated", c.ID)
		}
	}
	return nil
}
