package manual_test

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/rollcall/rollcall/docs"
)

// make test-generated runs a few operations with generated clients. These rules cover the others.
func TestOpenAPISuitsGenerators(t *testing.T) {
	var document any
	if err := yaml.Unmarshal(docs.OpenAPI, &document); err != nil {
		t.Fatal(err)
	}
	visitObjects("#", document, func(path string, schema map[string]any) {
		if schema["default"] != nil && !strings.Contains(path, "/parameters/") {
			t.Errorf("%s: openapi-typescript requires a field that has a default; put it into the description", path)
		}
		if strings.Contains(fmt.Sprint(schema["type"]), "object") && schema["properties"] == nil && schema["additionalProperties"] == nil {
			t.Errorf("%s: openapi-typescript allows no members without additionalProperties", path)
		}
		if maximum, _ := schema["maximum"].(int); maximum > math.MaxInt32 && schema["format"] != "int64" {
			t.Errorf("%s: the maximum needs format: int64", path)
		}
	})
}

// The tests of api close the responses again, and so notice a field that the file lacks.
func TestOpenAPIHasOpenResponsesAndClosedRequests(t *testing.T) {
	var document map[string]any
	if err := yaml.Unmarshal(docs.OpenAPI, &document); err != nil {
		t.Fatal(err)
	}
	objects := map[string]map[string]any{}
	visitObjects("#", document, func(path string, object map[string]any) { objects[path] = object })

	// reachable returns the paths of the objects that the operations use under a key.
	reachable := func(key string) map[string]bool {
		found := map[string]bool{}
		var follow func(path string, object map[string]any)
		follow = func(path string, object map[string]any) {
			found[path] = true
			if ref, _ := object["$ref"].(string); ref != "" && !found[ref] {
				visitObjects(ref, objects[ref], follow)
			}
		}
		for path, object := range objects {
			if strings.HasPrefix(path, "#/paths/") && strings.HasSuffix(path, "/"+key) {
				visitObjects(path, object, follow)
			}
		}
		return found
	}

	for path := range reachable("responses") {
		if objects[path]["additionalProperties"] == false {
			t.Errorf("%s: a response must allow the fields of later releases", path)
		}
	}
	for path := range reachable("requestBody") {
		if objects[path]["properties"] != nil && objects[path]["additionalProperties"] != false {
			t.Errorf("%s: a request needs additionalProperties: false", path)
		}
	}

	// Programs pass the released types to a Go client that is generated again.
	for _, name := range []string{"Parent", "Subject", "Startup", "Expectation", "Ban"} {
		if objects["#/components/schemas/New"+name]["x-go-type"] != name {
			t.Errorf("New%s needs x-go-type: %[1]s", name)
		}
	}
}

func visitObjects(path string, value any, visit func(path string, object map[string]any)) {
	switch value := value.(type) {
	case map[string]any:
		visit(path, value)
		for key, member := range value {
			visitObjects(path+"/"+key, member, visit)
		}
	case []any:
		for i, item := range value {
			visitObjects(fmt.Sprint(path, "/", i), item, visit)
		}
	}
}
