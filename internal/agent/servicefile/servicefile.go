// Package servicefile reads the files that list an agent's services. A service has the keys of
// Consul's /v1/agent/service/register, so the package only turns YAML, JSON and HCL into bodies of
// that request. Every format becomes a tree of YAML nodes first, which keep their line numbers.
package servicefile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/rollcall/rollcall/internal/lib/textfile"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/lib/yamlfile"
)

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
		parent := n
		n = &yaml.Node{}
		for i, child := range parent.Content {
			if parent.Kind == yaml.SequenceNode && strconv.Itoa(i) == step {
				n, line = child, child.Line
			} else if parent.Kind == yaml.MappingNode && i%2 == 0 && foldKey(child.Value) == foldKey(step) {
				n, line = parent.Content[i+1], child.Line
			}
		}
	}
	return fmt.Sprintf("%s:%d", s.file, line)
}

// Contents is what the files have.
type Contents struct {
	Services []Service
	Empty    []string // files without any text
	Warnings []string // about what has no effect; they never include values
}

// Read reads a file, or the YAML, JSON and HCL files in a directory.
func Read(path string) (c Contents, err error) {
	files, err := listFiles(path)
	if err != nil {
		return c, fmt.Errorf("read the services: %w", err)
	}
	for _, file := range files {
		content, err := textfile.Read(file, yamlfile.MaxSize)
		if err != nil {
			return c, fmt.Errorf("read the services: %w", err)
		}
		if err := c.addFile(file, content); err != nil {
			return c, err
		}
	}
	return c, nil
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

// parse returns the documents of a file. Valid JSON is read as JSON under any name, and a .json
// file may also be YAML.
func parse(file string, content []byte) (roots []*yaml.Node, isYAML bool, err error) {
	extension, text := strings.ToLower(filepath.Ext(file)), bytes.TrimSpace(content)
	root, err := parseJSON(content)
	switch {
	case len(text) == 0 && extension == ".json": // installations of Consul often have empty files
		return nil, false, nil
	case extension == ".hcl" && !bytes.HasPrefix(text, []byte("{")):
		root, err = parseHCL(content)
	case len(text) == 0: // as a tool leaves it that has failed or still writes
		return nil, false, fmt.Errorf("%s is empty: if it should have no services, write `services: []` into it", file)
	case err != nil:
		if roots, err := parseYAML(file, content); err == nil || extension != ".json" && extension != ".hcl" {
			return roots, true, err
		}
	}
	if err != nil {
		return nil, false, fmt.Errorf("%s:%w", file, err)
	}
	return []*yaml.Node{root}, false, nil
}

func parseYAML(file string, content []byte) (roots []*yaml.Node, err error) {
	documents, err := yamlfile.ParseEdited(content, prepareYAML)
	for _, document := range documents {
		roots = append(roots, document.Root)
	}
	return roots, yamlfile.InFile(file, err)
}

// prepareYAML edits a document before its aliases and merge keys are replaced.
func prepareYAML(root *yaml.Node) {
	found, skipped, _ := findServices(root) // addFile reports the mistakes, and shapes what aliases bring in

	// A list under check moves to checks before another service merges it. That service's own check
	// then adds to the list, and its own checks replace it.
	for _, s := range found {
		shapeBlocks(s.node)
	}

	// Consul's settings may have any value, such as bind_addr: {{ GetPrivateIP }}.
	for i := 0; len(skipped) > 0; i += 2 {
		if root.Content[i] == skipped[0] {
			root.Content[i+1], skipped = newScalar(skipped[0].Line, ""), skipped[1:]
		}
	}
}

func (c *Contents) addFile(file string, content []byte) error {
	roots, isYAML, err := parse(file, content)
	if err != nil {
		return err
	}
	if len(bytes.TrimSpace(content)) == 0 {
		c.Empty, c.Warnings = append(c.Empty, file), append(c.Warnings, file+" is empty")
	}
	if !utf8.Valid(content) { // the JSON parser replaces such bytes silently
		c.Warnings = append(c.Warnings, file+" is not UTF-8, so some characters are lost: save the file as UTF-8")
	}
	for _, root := range roots {
		if err := refuseGatus(root); err != nil {
			return fmt.Errorf("%s:%w", file, err)
		}

		found, skipped, err := findServices(root)
		for _, s := range found {
			shapeBlocks(s.node)
		}
		if err := cmp.Or(err, checkSize(root, 0)); err != nil {
			return fmt.Errorf("%s:%w", file, err)
		}
		c.warn(file, "the agent takes flags instead of Consul's settings, such as --node, --advertise, --node-meta, --consul-datacenter and --dns-addr", skipped...)
		typeScalars(root, "")
		for _, s := range found {
			repeats := dropRepeats(s.node)
			if isYAML && len(repeats) > 0 {
				return fmt.Errorf("%s:%d: key %q appears twice: remove one", file, repeats[0].Line, repeats[0].Value)
			}
			c.warn(file, "only the last value of a repeated key counts", repeats...)
			if i := indexOf(s.node, "connect"); i >= 0 && len(s.node.Content[i+1].Content) > 0 {
				c.warn(file, "rollcall has no service mesh", s.node.Content[i])
			}
			c.warnOfVariables(file, s.node)

			s.file = file
			s.Place = s.PlaceOf(nil)
			if s.Body, err = encodeService(s); err != nil {
				return fmt.Errorf("%s: %w", s.Place, err)
			}
			c.Services = append(c.Services, s)
		}
	}
	return nil
}

// warn adds a warning about skipped keys, if there are any.
func (c *Contents) warn(file, reason string, keys ...*yaml.Node) {
	var names []string
	for _, key := range keys {
		names = append(names, key.Value)
	}
	if len(keys) > 0 {
		c.Warnings = append(c.Warnings, fmt.Sprintf("%s:%d: skipped %s: %s", file, keys[0].Line, words.Line(strings.Join(names, ", "), 1000), reason))
	}
}

// findServices returns the services of a document, and the keys of Consul's settings in it.
// Its error begins with a line number.
func findServices(root *yaml.Node) (services []Service, skipped []*yaml.Node, err error) {
	if yamlfile.IsNull(root) {
		return nil, nil, nil
	}
	if root.Kind != yaml.MappingNode {
		return nil, nil, fmt.Errorf("%d: want the key services, with a list of services below it", root.Line)
	}
	for pair := range slices.Chunk(root.Content, 2) {
		key, value := strings.ToLower(pair[0].Value), pair[1]
		switch isCheck := key == "checks" || key == "check"; {
		case yamlfile.IsExtension(key): // in JSON and HCL too
		case isSetting(key):
			skipped = append(skipped, pair[0])
		case key != "services" && key != "service" && !isCheck:
			return nil, nil, fmt.Errorf("%d: unknown key %q: want services or checks", pair[0].Line, pair[0].Value)
		case value.Kind == yaml.SequenceNode:
			for _, n := range value.Content {
				services = append(services, Service{IsCheck: isCheck, node: n})
			}
		case !yamlfile.IsNull(value):
			services = append(services, Service{IsCheck: isCheck, node: value})
		}
	}
	return services, skipped, nil
}

// The keys whose values are not text, without case and underscores.
var (
	numberKeys = []string{"port", "passing", "warning", "successbeforepassing", "failuresbeforewarning", "failuresbeforecritical", "outputmaxsize", "tlswarndays"}
	switchKeys = []string{"enabletagoverride", "tlsskipverify", "disableredirects", "tcpusetls", "grpcusetls", "default", "watched"}
)

var (
	// userKeyBlocks have the user's own keys.
	userKeyBlocks = []string{"meta", "header", "headerfiles"}
	// listKeys take one value in place of a list.
	listKeys = []string{"statuscodes", "bodycontains", "bodynotcontains", "bodyjson", "dnsvalues"}
)

// typeScalars gives each scalar the type that its key wants, instead of the one that YAML guesses:
// the tag 1.10 stays that text, and the interval 10 lacks a unit instead of being nanoseconds.
func typeScalars(n *yaml.Node, key string) {
	number, notNumber := strconv.ParseUint(strings.TrimSuffix(n.Value, ".0"), 10, 32) // 0443 is not octal
	on, isSwitch := yamlfile.Bool(n.Value)
	switch {
	case n.Kind == yaml.MappingNode:
		for pair := range slices.Chunk(n.Content, 2) {
			inner := foldKey(pair[0].Value)
			if slices.Contains(userKeyBlocks, key) {
				inner = key
			}
			typeScalars(pair[0], "")
			typeScalars(pair[1], inner)

			wantsList := key == "header" || slices.Contains(listKeys, inner)
			if v := pair[1]; wantsList && v.Kind == yaml.ScalarNode {
				*v = yaml.Node{Kind: yaml.SequenceNode, Content: []*yaml.Node{new(*v)}}
			}
		}
	case n.Kind != yaml.ScalarNode:
		for _, element := range n.Content {
			typeScalars(element, key)
		}
	case yamlfile.IsNull(n):
	case slices.Contains(numberKeys, key) && notNumber == nil:
		n.Tag, n.Style, n.Value = "!!int", 0, strconv.FormatUint(number, 10)
	case slices.Contains(switchKeys, key) && isSwitch:
		n.Tag, n.Style, n.Value = "!!bool", 0, strconv.FormatBool(on)
	default:
		n.Tag = "!!str"
	}
}

func encodeService(s Service) ([]byte, error) {
	n := s.node
	if n.Kind != yaml.MappingNode {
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
