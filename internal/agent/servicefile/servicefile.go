// Package servicefile reads the files that list an agent's services. A service has the keys of
// Consul's /v1/agent/service/register, so the package only turns YAML into bodies of that request.
package servicefile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rollcall/rollcall/internal/lib/textfile"
)

const maxFileBytes = 1 << 20

// Service is one service of a file, or a check beside the services.
type Service struct {
	Place   string // file and line
	Body    []byte // JSON
	IsCheck bool

	file string
	node *yaml.Node
}

// PlaceOf returns the file and line that a path of keys and indexes leads to, as far as it does.
func (s Service) PlaceOf(path []string) string {
	n, line := s.node, s.node.Line
	for _, step := range path {
		parent := cmp.Or(n.Alias, n)
		n = &yaml.Node{}
		for i, child := range parent.Content {
			if parent.Kind == yaml.SequenceNode && strconv.Itoa(i) == step {
				n, line = child, child.Line
			} else if parent.Kind == yaml.MappingNode && i%2 == 0 && child.Value == step {
				n, line = parent.Content[i+1], child.Line
			}
		}
	}
	return fmt.Sprintf("%s:%d", s.file, line)
}

// Read returns the services of a file, or of the YAML and JSON files in a directory.
func Read(path string) ([]Service, error) {
	files, err := listFiles(path)
	if err != nil {
		return nil, fmt.Errorf("read the services: %w", err)
	}
	var all []Service
	for _, file := range files {
		if strings.EqualFold(filepath.Ext(file), ".hcl") {
			return nil, fmt.Errorf("%s: the agent reads no HCL: convert the file to YAML or JSON with the same keys, and remove it", file)
		}
		content, err := textfile.Read(file, maxFileBytes)
		if err != nil {
			return nil, fmt.Errorf("read the services: %w", err)
		}
		if len(bytes.TrimSpace(content)) == 0 { // as a tool leaves it that has failed or still writes
			return nil, fmt.Errorf("%s is empty: if it should have no services, write `services: []` into it", file)
		}
		services, err := parse(file, content)
		if err != nil {
			return nil, err
		}
		all = append(all, services...)
	}
	return all, nil
}

// listFiles leaves out hidden files, such as those of editors and of a Kubernetes ConfigMap.
func listFiles(path string) (files []string, err error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return []string{path}, err
	}
	entries, err := os.ReadDir(path)
	for _, e := range entries {
		name := strings.ToLower(e.Name())
		if !e.IsDir() && name[0] != '.' && slices.Contains([]string{".yaml", ".yml", ".json", ".hcl"}, filepath.Ext(name)) {
			files = append(files, filepath.Join(path, e.Name()))
		}
	}
	return files, err
}

func parse(file string, content []byte) (services []Service, err error) {
	documents := yaml.NewDecoder(bytes.NewReader(content))
	for size := 0; ; {
		var document yaml.Node
		if err := documents.Decode(&document); errors.Is(err, io.EOF) {
			return services, nil
		} else if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		found, err := findServices(document.Content[0])
		if err != nil {
			return nil, fmt.Errorf("%s:%w", file, err)
		}
		typeScalars(&document, "")
		for _, s := range found {
			s.file = file
			s.Place = s.PlaceOf(nil)
			s.Body, err = encodeService(s)
			if size += len(s.Body); err == nil && size > 4*maxFileBytes {
				err = errors.New("the aliases make this file too large: split it")
			}
			if err != nil {
				return nil, fmt.Errorf("%s: %w", s.Place, err)
			}
			services = append(services, s)
		}
	}
}

// findServices returns the services of a document. Its error begins with a line number.
func findServices(root *yaml.Node) (services []Service, err error) {
	if root.Tag == "!!null" {
		return nil, nil
	}
	if root.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("%d: want the key services, with a list of services below it", root.Line)
	}
	for pair := range slices.Chunk(root.Content, 2) {
		key, value := strings.ToLower(pair[0].Value), pair[1]
		switch isCheck := key == "checks" || key == "check"; {
		case strings.HasPrefix(key, "x-"): // a place for anchors
		case key != "services" && key != "service" && !isCheck:
			return nil, fmt.Errorf("%d: unknown key %q: want services or checks", pair[0].Line, pair[0].Value)
		case value.Kind == yaml.SequenceNode:
			for _, n := range value.Content {
				services = append(services, Service{IsCheck: isCheck, node: n})
			}
		case value.Tag != "!!null":
			services = append(services, Service{IsCheck: isCheck, node: value})
		}
	}
	return services, nil
}

// The keys whose values are not text, without case and underscores.
var (
	numberKeys = []string{"port", "passing", "warning", "successbeforepassing", "failuresbeforewarning", "failuresbeforecritical", "outputmaxsize"}
	switchKeys = []string{"enabletagoverride", "tlsskipverify", "disableredirects", "tcpusetls", "grpcusetls"}
	switches   = map[string]string{"true": "true", "yes": "true", "on": "true", "false": "false", "no": "false", "off": "false"}
)

// typeScalars gives each scalar the type that its key wants, instead of the one that YAML guesses:
// the tag 1.10 stays that text, and the interval 10 lacks a unit instead of being nanoseconds.
func typeScalars(n *yaml.Node, key string) {
	if n.Kind == yaml.AliasNode && n.Alias.Kind == yaml.ScalarNode { // its own key decides, not that of the anchor
		*n = *n.Alias
	}
	_, notNumber := strconv.ParseUint(n.Value, 10, 32)
	switch value := strings.ToLower(n.Value); {
	case n.Kind == yaml.MappingNode:
		for pair := range slices.Chunk(n.Content, 2) {
			inner := strings.ToLower(strings.ReplaceAll(pair[0].Value, "_", ""))
			if key == "meta" || key == "header" { // these have the user's own keys
				inner = key
			}
			typeScalars(pair[0], "")
			typeScalars(pair[1], inner)
			if v := pair[1]; key == "header" && v.Kind == yaml.ScalarNode { // one value instead of a list
				*v = yaml.Node{Kind: yaml.SequenceNode, Content: []*yaml.Node{new(*v)}}
			}
		}
	case n.Kind != yaml.ScalarNode:
		for _, element := range n.Content {
			typeScalars(element, key)
		}
	case n.Tag == "!!null" || n.Tag == "!!merge":
	case slices.Contains(numberKeys, key) && notNumber == nil:
		n.Tag, n.Style, n.Value = "!!int", 0, trimZeros(n.Value)
	case slices.Contains(switchKeys, key) && switches[value] != "":
		n.Tag, n.Style, n.Value = "!!bool", 0, switches[value]
	default:
		n.Tag = "!!str"
	}
}

// trimZeros keeps a number such as 0443 from being read as octal.
func trimZeros(digits string) string {
	last := len(digits) - 1
	return strings.TrimLeft(digits[:last], "0") + digits[last:]
}

func encodeService(s Service) ([]byte, error) {
	n := s.node
	if cmp.Or(n.Alias, n).Kind != yaml.MappingNode {
		if s.IsCheck {
			return nil, errors.New("want a check with keys such as name and ttl")
		}
		return nil, errors.New("want a service with keys such as name and port")
	}
	var service map[string]any
	if err := n.Decode(&service); err != nil {
		return nil, err
	}
	for key, value := range service {
		if check, ok := value.(map[string]any); ok && strings.EqualFold(key, "check") && hasOnlyBlanks(check) {
			return nil, errors.New("the keys of the check have no values: want http or tcp with an interval, or a ttl")
		}
	}
	return json.Marshal(service)
}

// hasOnlyBlanks finds what a template leaves of a check if a variable is not set. A registration
// takes that for no check, and the service would always pass.
func hasOnlyBlanks(check map[string]any) bool {
	for _, value := range check {
		if value != nil && value != "" {
			return false
		}
	}
	return len(check) > 0
}
