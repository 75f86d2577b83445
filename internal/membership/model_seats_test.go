package membership

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

var errTwoHistories = errors.New("a server that lacks a committed entry can be elected")

// checkPartitions checks that no part of the cluster can elect a leader who would overwrite a committed entry.
// A candidate that wins in some partition also wins among all servers.
func (m *model) checkPartitions(s *state) error {
	for i := range m.electable(s, m.processes(s.lost, s.removed)).all {
		if s.logs[i].position < s.committed.position {
			return fmt.Errorf("n%d: %w", i, errTwoHistories)
		}
	}
	return nil
}

// checkShrink checks that each possible leader gives all votes to three running servers, if the absent
// servers stay away from now on and the others return.
func (m *model) checkShrink(s *state) error {
	if m.spares > 0 || s.lost != nobody {
		return nil
	}

	rest := *s
	rest.leader, rest.successor, rest.believed = nobody, nobody, [slots]health{}
	for i := range firstSlots(m.voters).all {
		m.restart(&rest, i)
	}
	for i := range m.absent.all {
		rest.health[i], rest.believed[i] = crashed, gone
	}
	if m.settles[rest] {
		return nil
	}
	m.settles[rest] = true

	for leader := range m.electable(&rest, rest.writers()).all {
		end, err := m.settle(rest, leader)
		if err != nil {
			return err
		}
		if got, want := m.configOf(&end, end.leader).voters, end.writers(); got != want {
			return fmt.Errorf("n%d leads: %w: got %v, want %v", leader, errWrongVoters, got, want)
		}
	}
	return nil
}

func (m *model) checkSeats(s *state) error {
	if err := m.checkPartitions(s); err != nil {
		return err
	}
	return errors.Join(m.checkRule(s), m.checkShrink(s))
}

// TestModelOfTwoAbsentVoters begins with two of five voters down. Ten minutes pass, and each of them returns, at any step.
func TestModelOfTwoAbsentVoters(t *testing.T) {
	for _, m := range []model{
		{expect: 5, absent: setOf(4) | setOf(5)},
		{expect: 3, absent: setOf(1) | setOf(2)},
		{expect: 3, absent: setOf(2) | setOf(5), spares: 1},
	} {
		t.Run(fmt.Sprintf("expect=%d,spares=%d", m.expect, m.spares), func(t *testing.T) {
			m.voters, m.plan, m.depth = 5, Plan, testenv.Length(0, 1)+*modelDeeper
			states, err := m.explore(m.checkSeats)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%d more faults and a loss: %d states, %d views", m.depth, states, len(m.decisions))
		})
	}
}

// stopAtFour is Plan without the second demotion.
func stopAtFour(v View) Action {
	if action := Plan(v); countVoters(v.Servers) != 4 || action.Verb != Demote {
		return action
	}
	return Action{}
}

// forgetSeats is a Plan that takes demoted servers for ordinary spares once they run.
func forgetSeats(v View) Action {
	if action := Plan(v); !strings.HasSuffix(action.Why, "caught up") {
		return action
	}
	v.Seats = nil
	return Plan(v)
}

func TestModelFindsPlantedBugsOfSeats(t *testing.T) {
	for name, test := range map[string]struct {
		model model
		want  error
	}{
		"both votes go in one step": {model{plan: Plan, demotesAllGone: true, depth: 1}, errTwoHistories},
		"four voters remain":        {model{plan: stopAtFour}, errWrongVoters},
		"the votes do not return":   {model{plan: forgetSeats}, errWrongVoters},
	} {
		t.Run(name, func(t *testing.T) {
			m := test.model
			m.voters, m.expect, m.absent = 5, 3, setOf(4)|setOf(5)
			if _, err := m.explore(m.checkSeats); !errors.Is(err, test.want) {
				t.Errorf("got %v, want %v", err, test.want)
			}
		})
	}
}
