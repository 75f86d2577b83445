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
		// Released requests have x-go-type, because oasdiff takes a new format for a breaking change.
		if maximum, _ := schema["maximum"].(int); maximum > math.MaxInt32 && schema["format"] != "int64" && schema["x-go-type"] != "int64" {
			t.Errorf("%s: the maximum needs format: int64", path)
		}
	})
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
