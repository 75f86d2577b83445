package peer

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/peer/peertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// openWithRules opens a port with the given rules levels.
func openWithRules(t *testing.T, network Network, id Identity, r Rules) *Port {
	t.Helper()
	p, err := Open(Config{Network: network, Addr: "127.0.0.1:0", Identity: func() Identity { return id }, Rules: func() Rules { return r }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	p.HandleCall("echo", echoCall)
	return p
}

func TestPortsTellTheirRules(t *testing.T) {
	m := peertest.NewMemory()
	n1 := openWithRules(t, m.Host("h1"), identity("n1"), Rules{Knows: 3, Follows: 1})
	n2 := openWithRules(t, m.Host("h2"), identity("n2"), Rules{Knows: 2, Follows: 1})
	if _, said := n1.KnownRules(identity("n2").ServerID()); said {
		t.Error("n2 has said nothing yet")
	}
	if err := n1.Call(t.Context(), n2.Addr(), "", "echo", 1, nil); err != nil {
		t.Fatal(err)
	}
	if level, said := n1.KnownRules(identity("n2").ServerID()); !said || level != 2 {
		t.Errorf("n1 knows level %d of n2", level)
	}
	if level, said := n2.KnownRules(identity("n1").ServerID()); !said || level != 3 {
		t.Errorf("n2 knows level %d of n1", level)
	}
}

// A node of an older version is told to upgrade, whichever side has dialled.
func TestANodeWithOlderRulesIsRefusedByName(t *testing.T) {
	m := peertest.NewMemory()
	n1 := openWithRules(t, m.Host("h1"), identity("n1"), Rules{Knows: 2, Follows: 2})
	n2 := openWithRules(t, m.Host("h2"), identity("n2"), Rules{})
	for _, call := range []error{
		n1.Call(t.Context(), n2.Addr(), "", "echo", 1, nil),
		n2.Call(t.Context(), n1.Addr(), "", "echo", 1, nil),
	} {
		var refused *RefusedError
		if !errors.As(call, &refused) || !strings.HasSuffix(refused.Reason, "rules level 2: upgrade n2") {
			t.Errorf("got %v", call)
		}
	}
}

func TestAPeerBelowTheMinimumIsRefusedWithTheCure(t *testing.T) {
	m := peertest.NewMemory()
	old := openWithRules(t, m.Host("h2"), identity("n2"), Rules{Knows: 5, Follows: 5})
	for _, dials := range []string{"new", "old"} {
		log, err := os.Create(filepath.Join(t.TempDir(), "log"))
		if err != nil {
			t.Fatal(err)
		}
		upgraded, err := Open(Config{
			Network:  m.Host("h1"),
			Addr:     "127.0.0.1:0",
			Identity: func() Identity { return identity("n1") },
			Rules:    func() Rules { return Rules{Knows: 6, Follows: 5} },
			MinRules: 6,
			Logger:   slog.New(slog.NewTextHandler(log, nil)),
		})
		if err != nil {
			t.Fatal(err)
		}

		from, to := upgraded, old
		if dials == "old" {
			from, to = old, upgraded
		}
		err = from.Call(t.Context(), to.Addr(), "", "echo", 1, nil)
		const cure = "stop all nodes"
		if refused, ok := errors.AsType[*RefusedError](err); !ok || !strings.Contains(refused.Reason, cure) {
			t.Errorf("the %s node dials: got %v, want a refusal with %q", dials, err, cure)
		}

		// The accepting node logs the warning after it has sent the refusal, and Close would suppress it.
		testenv.Eventually(t, time.Minute, "the "+dials+" node dials, and the new one warns with the cure", func() bool {
			text, _ := os.ReadFile(log.Name())
			return strings.Contains(string(text), "level=WARN") && strings.Contains(string(text), cure)
		})
		if err := errors.Join(upgraded.Close(), log.Close()); err != nil {
			t.Fatal(err)
		}
	}
}
