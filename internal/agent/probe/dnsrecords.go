package probe

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/internal/lib/lazyregexp"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// maxShownRecords is how many bytes of the records an output has.
const maxShownRecords = 200

var recordTypes = []string{"A", "AAAA", "CNAME", "MX", "NS", "PTR", "SRV", "TXT"}

func parseRecordType(name string) (uint16, error) {
	name = strings.ToUpper(cmp.Or(name, "A"))
	if !slices.Contains(recordTypes, name) {
		return 0, fmt.Errorf("got %.32q, want one of %s", name, strings.Join(recordTypes, ", "))
	}
	return dns.StringToType[name], nil
}

func validateValue(kind uint16, value string) error {
	addr, _ := netip.ParseAddr(value)
	switch {
	case kind == dns.TypeA && !addr.Is4():
		return fmt.Errorf("got %.64q, want an IPv4 address, or another dns_type than A", value)
	case kind == dns.TypeAAAA && !addr.Is6():
		return fmt.Errorf("got %.64q, want an IPv6 address, or another dns_type than AAAA", value)
	case strings.TrimSpace(value) == "":
		return errors.New("an item is blank: give it a value")
	}
	return nil
}

// records has the values of the records of one type, sorted and in the form of normalizeValue.
type records []string

// recordsOf leaves out the records of other types, such as the aliases that lead to an address.
func recordsOf(res *dns.Msg, kind uint16) (found records) {
	for _, record := range res.Answer {
		if record.Header().Rrtype != kind {
			continue
		}

		value := strings.TrimPrefix(record.String(), record.Header().String())
		if text, isText := record.(*dns.TXT); isText {
			value = unescapeText(strings.Join(text.Txt, ""))
		}
		found = append(found, normalizeValue(kind, value))
	}

	slices.Sort(found)
	return found
}

// escaped matches a byte as a zone file escapes it.
var escaped = lazyregexp.New(`\\(\d{3}|.)`)

func unescapeText(text string) string {
	return escaped().ReplaceAllStringFunc(text, func(escape string) string {
		if code, err := strconv.ParseUint(escape[1:], 10, 8); err == nil {
			return string([]byte{byte(code)})
		}
		return escape[1:]
	})
}

// normalizeValue gives equal values the same spelling.
func normalizeValue(kind uint16, value string) string {
	if kind == dns.TypeTXT {
		return value
	}
	if addr, err := netip.ParseAddr(value); err == nil {
		return addr.String()
	}

	value = strings.Join(strings.Fields(value), " ")
	return strings.ToLower(strings.TrimSuffix(value, "."))
}

// has reports whether a record has a value. The value may leave out the numbers before the host of
// an MX or SRV record.
func (r records) has(kind uint16, value string) bool {
	value = normalizeValue(kind, value)
	return slices.ContainsFunc(r, func(record string) bool {
		return record == value || kind != dns.TypeTXT && strings.HasSuffix(record, " "+value)
	})
}

// failures returns the wanted values that no record has.
func (r records) failures(kind uint16, wanted []string) []string {
	missing := slices.DeleteFunc(slices.Clone(wanted), func(value string) bool { return r.has(kind, value) })
	if len(missing) == 0 {
		return nil
	}

	shown := words.Line(strings.Join(r, ", "), maxShownRecords)
	return []string{failure("dns_values", strings.Join(missing, ", "), "the records are "+shown)}
}
