package status

import (
	"cmp"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
)

const (
	// maxUnlistedNotices limits the notices of a namespace about devices, locks and lone instances, of which there
	// can be millions.
	maxUnlistedNotices = 1000
	// noticesInVerdict is how many notices a verdict spells out.
	noticesInVerdict = 2
)

// notice says why not all is well with a thing that is not in trouble.
type notice struct {
	text  string // for the thing's row: "its check disk warns"
	quote string // what a client has added: "91 percent used"
	brief string // for the verdict: "a check of nas warns"
}

// addTo gives a thing the notice. It also extends the reason, unless that already has the same news.
func (no notice) addTo(t *wire.Thing) {
	text := withNote(no.text, no.quote)
	t.Notice = joinReasons(t.Notice, text)

	if news := cmp.Or(words.Line(no.quote, maxReason), no.text); !strings.Contains(t.Reason, news) {
		t.Reason = joinReasons(t.Reason, text)
	}
}

// findCalm returns a thing that is not in trouble, and so can get a notice.
func (n *namespace) findCalm(k key) (wire.Thing, bool) {
	n.work.Add(1)
	t, found := n.find(k)
	return t, found && t.Severity == ""
}

// hasRoomForNotice reports whether one more thing of a kind may get a notice.
func (n *namespace) hasRoomForNotice(kind string) bool {
	return n.thingsOf(kind) != nil || n.unlistedNotices < maxUnlistedNotices
}

// addNotice notes a result of findCalm with a notice. Its state stays, and so do the counts.
func (n *namespace) addNotice(k key, t wire.Thing, no notice) {
	if n.byKey[k] == nil {
		n.byKey[k] = &t
		n.noted = append(n.noted, &t)
	}
	no.addTo(n.byKey[k])

	if n.thingsOf(k.kind) == nil {
		n.unlistedNotices++
	}
	if isUsual(t.Kind, t.State) { // the verdict already mentions any other state
		n.briefs = append(n.briefs, no.brief)
	}
}

// describeNotices returns words such as "web has settled at 1 of 6", or "".
func (s *Snapshot) describeNotices(namespaces []string) string {
	var first []string
	for _, ns := range namespaces {
		for _, brief := range s.namespace(ns).briefs {
			if len(first) == noticesInVerdict {
				return strings.Join(first, "; ") + ", among others"
			}
			first = append(first, brief)
		}
	}
	return strings.Join(first, "; ")
}
