package definition

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/rollcall/rollcall/internal/catalog"
)

var fileRules = Rules{OnAgent: true, inFile: true}

// ParseFileService parses a service of an agent's file.
func ParseFileService(body []byte) (*Registration, error) {
	var d serviceDefinition
	d.Weights = catalog.DefaultWeights // in Consul's files, unlike in its API, each weight has a default
	if err := decodeFile(body, &d); err != nil {
		return nil, err
	}
	d.Weights.Passing = cmp.Or(d.Weights.Passing, 1)
	return fileRules.ParseService(&d)
}

// ParseFileCheck parses a check of an agent's file. Unlike in the API, it needs no name if it has an ID.
func ParseFileCheck(body []byte) (c catalog.Check, serviceID string, err error) {
	var d checkDefinition
	if err := decodeFile(body, &d); err != nil {
		return c, "", err
	}
	if d.Name = cmp.Or(d.Name, d.ID, d.CheckID); d.Name == "" {
		return c, "", errors.New("the check has neither a name nor an id: give it one")
	}
	c, err = fileRules.ParseCheck(d)
	c.FromFile = true
	return c, d.ServiceID, err
}

// decodeFile decodes a part of a file. An error about a key has the method Path.
func decodeFile(body []byte, into any) error {
	_, err := decodeJSON(body, into, true)
	if wrong, ok := errors.AsType[*keyError](err); ok && wrong.unknown {
		wrong.text = fmt.Sprintf("unknown key %.64q: correct its spelling or its indentation, or remove it", wrong.path[len(wrong.path)-1])
	}
	return err
}
