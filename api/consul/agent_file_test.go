package consul

import "testing"

func TestAFileDefaultsEachWeight(t *testing.T) {
	f, err := ParseFileService([]byte(`{"name":"web","weights":{"passing":3}}`))
	if err != nil {
		t.Fatal(err)
	}
	if w := f.reg.service.Weights; w.Passing != 3 || w.Warning != 1 {
		t.Errorf("the weights are %+v, want 3 and 1", w)
	}
}
