package consul

import "testing"

func TestAFileDefaultsEachWeight(t *testing.T) {
	f, err := ParseFileService([]byte(`{"name":"web","weights":{"passing":3}}`))
	if err != nil {
		t.Fatal(err)
	}
	if w := f.reg.Service.Weights; w.Passing != 3 || w.Warning != 1 {
		t.Errorf("the weights are %+v, want 3 and 1", w)
	}
}

func TestAFileMayHaveTheEmptyValuesOfATemplate(t *testing.T) {
	f, err := ParseFileService([]byte(`{"name":"web","weights":{"passing":0},"checks":[
		{"ttl":"1s","grpc_use_tls":""}, {"grpc":"127.0.0.1:1","interval":"1s","grpc_use_tls":true}]}`))
	if err != nil || !f.reg.Checks[1].Probe.GRPCUseTLS {
		t.Errorf("got %+v, %v; want a gRPC check with TLS", f, err)
	}
}
