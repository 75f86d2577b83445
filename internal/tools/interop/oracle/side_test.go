package oracle

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/miekg/dns"
)

// side is Consul or rollcall.
type side struct {
	http, dns string
	agentDNS  string   // if it is set, it gets the same queries as dns
	sessions  []string // the IDs that it gave, oldest first
}

// object is a decoded JSON object.
type object = map[string]any

// response is a response without the parts that cannot be the same on both sides.
type response struct {
	fields object
	index  uint64
}

func failure(err error) response { return response{fields: object{"error": err.Error()}} }

func encode(value any) string {
	text, _ := json.Marshal(value) // it consists of maps, slices and scalars
	return string(text)
}

// send sends a request in the notation of testdata/cases.txt.
func (s *side) send(ctx context.Context, line string) response {
	method, rest, _ := strings.Cut(line, " ")
	if method == "DNS" {
		return s.resolve(ctx, rest)
	}
	session := "00000000-0000-0000-0000-000000000000"
	if len(s.sessions) > 0 {
		session = s.sessions[len(s.sessions)-1]
	}
	target, body, _ := strings.Cut(strings.ReplaceAll(rest, "@session", session), " < ")
	path, query, _ := strings.Cut(target, "?")
	query = strings.NewReplacer("%26", "&", "%3D", "=").Replace(url.QueryEscape(query))
	request, err := http.NewRequestWithContext(ctx, method, "http://"+s.http+"/v1/"+path+"?"+query, strings.NewReader(body))
	if err != nil {
		return failure(err)
	}
	got, err := client.Do(request)
	if err != nil {
		return failure(err)
	}
	defer got.Body.Close()
	text, err := io.ReadAll(got.Body)
	if err != nil {
		return failure(err)
	}
	if path == "session/create" && got.StatusCode == http.StatusOK {
		s.sessions = append(s.sessions, uuid.FindString(string(text)))
	}
	return s.normalize(got, string(text))
}

var (
	client = &http.Client{Transport: &http.Transport{DisableCompression: true}}
	uuid   = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)
)

// normalize keeps the status, the headers that clients read, and the body unless that is the text
// of an error.
func (s *side) normalize(got *http.Response, text string) response {
	r := response{fields: object{"status": got.StatusCode}}
	r.index, _ = strconv.ParseUint(got.Header.Get("X-Consul-Index"), 10, 64) // 0 without one
	for i, id := range s.sessions {
		text = strings.ReplaceAll(text, id, fmt.Sprint("session", i))
	}
	var body any
	if got.Header.Get("Content-Type") != "application/json" || json.Unmarshal([]byte(text), &body) != nil {
		body = text
	}
	// An error has several words or none, unlike a status such as "critical".
	if message, isText := body.(string); got.StatusCode < 400 || !isText || len(strings.Fields(message)) == 1 {
		r.fields["body"] = normalizeJSON("", body)
	}
	if got.StatusCode == http.StatusOK {
		r.fields["headers"] = object{
			"Index":       r.index > 0,
			"LastContact": got.Header.Get("X-Consul-LastContact") != "",
			"KnownLeader": got.Header.Get("X-Consul-KnownLeader"),
			"Consistency": got.Header.Get("X-Consul-Effective-Consistency"),
			"Cache":       got.Header.Get("X-Cache") != "",
		}
	}
	return r
}

// normalizeJSON hides indexes, hashes, node IDs and Raft addresses. It turns lists of nodes, instances
// and checks into objects, so that a difference names its element.
func normalizeJSON(key string, value any) any {
	switch v := value.(type) {
	case string:
		if key == "" && strings.HasPrefix(v, "127.0.0.1:") {
			return "address"
		} else if key == "ContentHash" {
			return v != ""
		} else if strings.HasSuffix(key, "ID") && uuid.MatchString(v) && !strings.HasPrefix(v, "11111111-") { // a case gives that one
			return "uuid"
		}
	case float64:
		if strings.HasSuffix(key, "Index") {
			return v > 0
		}
	case object:
		for key := range v {
			v[key] = normalizeJSON(key, v[key])
		}
	case []any:
		var texts []string
		byName := object{}
		for _, element := range v {
			element = normalizeJSON(key, element)
			if text, ok := element.(string); ok {
				texts = append(texts, text)
				continue
			}
			name := "[" + nameOf(element) + "]"
			for byName[name] != nil {
				name += " again"
			}
			byName[name] = element
		}
		if len(texts) > 0 {
			if !strings.HasSuffix(key, "Tags") { // catalog/services has the tags in any order
				slices.Sort(texts)
			}
			return texts
		}
		return list(byName)
	}
	return value
}

// list is a JSON array of objects, by their names.
type list object

func nameOf(element any) string {
	o, _ := element.(object)
	if service, ok := o["Service"].(object); ok {
		return strings.TrimSpace(nameOf(o["Node"]) + " " + nameOf(service))
	}
	var parts []string
	for _, key := range []string{"Node", "CheckID", "ServiceID", "ID"} {
		if text, _ := o[key].(string); text != "" && text != "uuid" {
			if parts = append(parts, text); key != "Node" {
				break
			}
		}
	}
	return strings.Join(parts, " ")
}

// resolve sends a query such as "web.service.consul SRV". An SRV record is named by the address
// that the glue gives for its target.
func (s *side) resolve(ctx context.Context, question string) response {
	name, kind, _ := strings.Cut(question, " ")
	got, err := dns.ExchangeContext(ctx, new(dns.Msg).SetQuestion(name+".", dns.StringToType[kind]).SetEdns0(4096, false), s.dns)
	if err != nil {
		return failure(err)
	}
	data := func(r dns.RR) string { return strings.TrimPrefix(r.String(), r.Header().String()) }
	glue := map[string]string{}
	for _, r := range got.Extra {
		if r.Header().Rrtype != dns.TypeTXT {
			glue[strings.ToLower(r.Header().Name)] = data(r)
		}
	}
	records := object{}
	for _, r := range got.Answer {
		key, value := dns.TypeToString[r.Header().Rrtype], object{"owner": strings.ToLower(r.Header().Name), "ttl": r.Header().Ttl}
		switch r := r.(type) {
		case *dns.SOA, *dns.NS:
		case *dns.SRV:
			target, ok := glue[strings.ToLower(r.Target)]
			if !ok {
				target = r.Target
			}
			key += fmt.Sprintf(" %s:%d", target, r.Port)
			value["priority"], value["weight"] = r.Priority, r.Weight
		default:
			key += " " + data(r)
		}
		records["["+key+"]"] = value
	}
	hasSOA := slices.ContainsFunc(got.Ns, func(r dns.RR) bool { return r.Header().Rrtype == dns.TypeSOA })
	return response{fields: object{"status": dns.RcodeToString[got.Rcode], "records": records, "soa": hasSOA, "authoritative": got.Authoritative}}
}
