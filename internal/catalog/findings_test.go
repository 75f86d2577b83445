package catalog

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestCertificateMetaKeepsTheBeginningOfALongList(t *testing.T) {
	var list, parsed []Expiry
	for i := range 1000 {
		list = append(list, Expiry{fmt.Sprintf("web-%03d@db1", i), time.Unix(int64(i), 0).UTC()})
	}
	meta := CertificateMeta(list)
	for n := range len(meta) {
		value := meta[fmt.Sprint(MetaCertificates, n)]
		if parsed = append(parsed, ParseCertificates(value)...); len(value) > wire.MaxMetaValue {
			t.Errorf("value %d has %d bytes", n, len(value))
		}
	}
	if !slices.Equal(parsed, list[:60]) {
		t.Errorf("got %v, want the first 60", parsed)
	}
}

func FuzzParseCertificates(f *testing.F) {
	f.Add("web@db1=2027-01-14T10:00:00+01:00 = a=b")
	f.Fuzz(func(t *testing.T, value string) {
		if list := ParseCertificates(value); len(list) > len(value)/len("=2027-01-14T1:00:00Z") {
			t.Errorf("%q has the entries %v", value, list)
		}
	})
}
