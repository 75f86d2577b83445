package wire

import (
	"net/http"
	"strings"
	"time"
)

// Code identifies the kind of a problem. It is a target for [errors.Is]:
//
//	if errors.Is(err, wire.CodeIDTaken) {
//
// Return a [Problem] as an error, never a Code: even the empty Code is not nil.
type Code string

// Error returns the code itself.
func (c Code) Error() string { return string(c) }

// All problem codes. docs/reference/http.md explains them.
const (
	CodeInvalidRequest       Code = "invalid_request"
	CodeUnauthenticated      Code = "unauthenticated"
	CodeForbidden            Code = "forbidden"
	CodeLeaseNotFound        Code = "lease_not_found"
	CodeMessageNotFound      Code = "message_not_found"
	CodeNotFound             Code = "not_found"
	CodeSuperseded           Code = "superseded"
	CodeStaleSequence        Code = "stale_sequence"
	CodeLeaseEnded           Code = "lease_ended"
	CodeCompacted            Code = "compacted"
	CodeMethodNotAllowed     Code = "method_not_allowed"
	CodeUnsupportedMediaType Code = "unsupported_media_type"
	CodeIDTaken              Code = "id_taken"
	CodeTooLarge             Code = "too_large"
	CodeRateLimited          Code = "rate_limited"
	CodeQuotaExceeded        Code = "quota_exceeded"
	CodeMailboxFull          Code = "mailbox_full"
	CodeInternal             Code = "internal"
	CodeNoLeader             Code = "no_leader"
	CodeTooStale             Code = "too_stale"
	CodeOverloaded           Code = "overloaded"
)

// Subcode tells apart problems that have the same Code. Most problems have none. Later releases may add values.
type Subcode string

// The subcodes of CodeInvalidRequest.
const (
	SubcodeIncompleteBody Subcode = "incomplete_body" // the body was cut off on its way
	SubcodeRepeatedKey    Subcode = "repeated_key"    // an object in the body has the key Field twice
	SubcodeUnknownField   Subcode = "unknown_field"   // the node does not know the member Field of the body
	SubcodeRulesLevel     Subcode = "rules_level"     // the request needs a higher rules level than the cluster has
)

// The subcodes of CodeForbidden.
const (
	SubcodeMissingPermission Subcode = "missing_permission"  // the token's role lacks the permission
	SubcodeBoundToNamespaces Subcode = "bound_to_namespaces" // the token covers only Problem.Namespaces
	SubcodeBoundToIDs        Subcode = "bound_to_ids"        // the token covers other ids
	SubcodeBoundToServices   Subcode = "bound_to_services"   // the token covers other services
	SubcodeForeignSender     Subcode = "foreign_sender"      // the token's ids do not cover the sender of a message
)

// SubcodeUnknownPath goes with CodeNotFound. The node lacks the route, not the requested thing.
const SubcodeUnknownPath Subcode = "unknown_path"

// SubcodeOwnerLeases goes with CodeQuotaExceeded. The owner has too many leases or devices.
const SubcodeOwnerLeases Subcode = "owner_leases"

// ProblemTypes is the prefix of Problem.Type. The code follows it.
const ProblemTypes = "/problems/"

// Problem is the JSON body of an error answer (RFC 9457). Server and client both use it as
// an error value.
type Problem struct {
	Type      string `json:"type"`
	Title     string `json:"title"`
	Status    int    `json:"status"`
	Detail    string `json:"detail"`
	Code      Code   `json:"code"`
	Retryable bool   `json:"retryable"`

	Field          string       `json:"field,omitempty"`
	CurrentEpoch   uint64       `json:"current_epoch,omitempty"`
	CurrentSeq     *uint64      `json:"current_seq,omitempty"` // a pointer, because 0 is a valid seq: a lease has it until its first renewal
	Certificate    *Certificate `json:"certificate,omitempty"`
	OldestRevision uint64       `json:"oldest_revision,omitempty"`
	Holder         *Holder      `json:"holder,omitempty"`
	LimitBytes     int64        `json:"limit_bytes,omitempty"`
	Reason         string       `json:"reason,omitempty"` // why a caller is not admitted, such as ReasonExpiredToken
	Ban            *Ban         `json:"ban,omitempty"`    // the kick or ban that refuses a ticket
	Result         string       `json:"result,omitempty"` // of the Run that has the claim, unless it started after RunReport.FiredAt
	RunID          string       `json:"run_id,omitempty"` // of that Run, if it has the host of the refused start
	Retry          bool         `json:"retry,omitempty"`  // the refused start has not merely lost the race for a Run

	Subcode    Subcode `json:"subcode,omitempty"`
	Namespaces string  `json:"namespaces,omitempty"` // of the token, separated by commas; a slice would make Problem incomparable

	// RetryAfter is the pause that the node asked for with CodeRateLimited or CodeQuotaExceeded, at
	// most a minute. The Go client takes it from the header Retry-After.
	RetryAfter time.Duration `json:"-"`
}

// Holder describes the lease that holds an id, in the answer to a registration with
// If-None-Match: *.
type Holder struct {
	Epoch       uint64 `json:"epoch"`
	ExpiresInMS int64  `json:"expires_in_ms"`
}

// NewProblem returns a problem with this code and detail. The code determines its type,
// title, status and whether it is retryable.
func NewProblem(code Code, detail string) *Problem {
	return &Problem{
		Type:      ProblemTypes + string(code),
		Title:     code.Title(),
		Status:    code.Status(),
		Detail:    detail,
		Code:      code,
		Retryable: code.Retryable(),
	}
}

// Is reports whether target is the problem's [Code]. The empty Code matches no problem.
func (p *Problem) Is(target error) bool {
	code, _ := target.(Code)
	return code != "" && p != nil && p.Code == code
}

func (p *Problem) Error() string {
	code := string(p.Code)
	text := code + ": " + p.Detail
	for text == code+": "+code || strings.HasPrefix(text, code+": "+code+": ") { // a detail may begin with its code
		text = text[len(code+": "):]
	}
	return text
}

// Status returns the HTTP status of a code, or 500 if the code is unknown.
func (c Code) Status() int {
	if k, ok := kinds[c]; ok {
		return k.status
	}
	return http.StatusInternalServerError
}

// Title returns a short description that all problems with this code share.
func (c Code) Title() string { return kinds[c].title }

// Retryable reports whether the same request may succeed later. That is so for the statuses
// 429 and 503.
func (c Code) Retryable() bool {
	status := c.Status()
	return status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable
}

// Codes returns all problem codes, in no particular order.
func Codes() []Code {
	codes := make([]Code, 0, len(kinds))
	for c := range kinds {
		codes = append(codes, c)
	}
	return codes
}

type kind struct {
	status int
	title  string
}

var kinds = map[Code]kind{
	CodeInvalidRequest:       {http.StatusBadRequest, "The request is not valid"},
	CodeUnauthenticated:      {http.StatusUnauthorized, "The caller is not authenticated"},
	CodeForbidden:            {http.StatusForbidden, "The request is not allowed"},
	CodeLeaseNotFound:        {http.StatusNotFound, "No such lease"},
	CodeMessageNotFound:      {http.StatusNotFound, "No such message"},
	CodeNotFound:             {http.StatusNotFound, "Not found"},
	CodeSuperseded:           {http.StatusConflict, "A newer epoch holds the id"},
	CodeStaleSequence:        {http.StatusConflict, "The seq is lower than the last one accepted"},
	CodeLeaseEnded:           {http.StatusGone, "The lease has ended"},
	CodeCompacted:            {http.StatusGone, "The revision is no longer kept"},
	CodeMethodNotAllowed:     {http.StatusMethodNotAllowed, "The method is not allowed here"},
	CodeUnsupportedMediaType: {http.StatusUnsupportedMediaType, "The media type is not supported"},
	CodeIDTaken:              {http.StatusPreconditionFailed, "The id is already held"},
	CodeTooLarge:             {http.StatusRequestEntityTooLarge, "The body is too large"},
	CodeRateLimited:          {http.StatusTooManyRequests, "Too many requests"},
	CodeQuotaExceeded:        {http.StatusTooManyRequests, "The namespace has used its quota"},
	CodeMailboxFull:          {http.StatusTooManyRequests, "The mailbox is full"},
	CodeInternal:             {http.StatusInternalServerError, "The node failed"},
	CodeNoLeader:             {http.StatusServiceUnavailable, "No quorum is reachable"},
	CodeTooStale:             {http.StatusServiceUnavailable, "The data of the node is too old"},
	CodeOverloaded:           {http.StatusServiceUnavailable, "The node is overloaded"},
}
