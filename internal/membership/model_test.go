package membership

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
)

var modelDeeper = flag.Int("model.deeper", 0, "how many more faults TestModel explores than by default")

// model explores every interleaving of a planner with Raft and with up to depth faults.
//
// A node that is lost for good looks like one that has yet to return. So that loss is no event, and does
// not count towards the depth: in every state, the model tries the loss of each node.
type model struct {
	voters, spares int
	expect         int     // the leader's --bootstrap-expect
	absent         slotSet // voters that are down at the start, and can be so for shrinkAfter
	depth          int
	plan           func(View) Action
	sendsEarly     bool // non-voters get uncommitted entries, as in plain hashicorp/raft
	obeysBlindly   bool // a non-voter campaigns when it is asked to take over, likewise
	demotesAllGone bool // one change of the configuration takes two votes

	configs   []configuration
	decisions map[outlook]decision
	settles   map[state]bool // stable states that are known to end well
}

var (
	errNeedsRecovery = errors.New("no leader can be elected")
	errWrongVoters   = errors.New("the votes do not settle where they belong")
	errVoteless      = errors.New("the leader has no vote")
)

// start returns a healthy cluster without a leader.
func (m *model) start() (s state) {
	var c configuration
	for i := range slots {
		if firstSlots(m.voters + m.spares).has(i) {
			c = c.after(Add, i)
			s.logs[i], s.sizes[i] = entry{position: 1, config: 1}, uint8(m.voters)
		} else {
			s.health[i] = crashed
		}
	}
	for i := range m.absent.all {
		s.setHealth(i, crashed)
	}
	c.voters, s.committed = firstSlots(m.voters), s.logs[1]
	m.configs, m.decisions, m.settles = []configuration{{}, c}, map[outlook]decision{}, map[state]bool{}
	return s
}

// explore checks every reachable state, those with fewer faults first. An error has the events that lead to it.
func (m *model) explore(check func(*state) error) (states int, err error) {
	start := m.start()
	found, parents, known := []state{start}, []int32{0}, map[state]struct{}{start: {}}
	var next state
	expand := func(from int, events func(*state, visitor)) {
		events(&found[from], func(_ event, apply func(*state)) {
			next = found[from]
			apply(&next)
			next.renumber()
			if _, ok := known[next]; !ok {
				found, parents, known[next] = append(found, next), append(parents, int32(from)), struct{}{}
			}
		})
	}
	for faults, done := 0, 0; faults <= m.depth; faults++ {
		first := done
		for ; done < len(found); done++ {
			if err := check(&found[done]); err != nil {
				var trace []string
				for at := done; at != 0; at = int(parents[at]) {
					trace = slices.Insert(trace, 0, m.describeStep(found[parents[at]], found[at]))
				}
				return done, fmt.Errorf("%s\n%w", strings.Join(trace, "\n"), err)
			}
			expand(done, m.progress)
		}
		for from := first; from < done && faults < m.depth; from++ {
			expand(from, m.faults)
		}
	}
	return len(found), nil
}

func (m *model) describeStep(from, to state) (text string) {
	match := func(e event, apply func(*state)) {
		next := from
		apply(&next)
		if next.renumber(); next == to {
			text = fmt.Sprintf("n%d: %s", e.subject, e.what)
		}
	}
	m.faults(&from, match)
	m.progress(&from, match)
	return text
}

// losses returns the servers whose loss would be the only one, or nobody.
func (m *model) losses(s *state) slotSet {
	if s.lost != nobody {
		return setOf(s.lost)
	}
	return firstSlots(m.voters+m.spares) | setOf(nobody)
}

// checkElection checks that the others can elect a leader, whichever node is lost now.
func (m *model) checkElection(s *state) error {
	for lost := range m.losses(s).all {
		if m.electable(s, m.processes(s.lost, s.removed)&^setOf(lost)) == 0 {
			return fmt.Errorf("n%d is lost, all others return: %w", lost, errNeedsRecovery)
		}
	}
	return nil
}

// checkRule is checkOutcome, and checks that the leader is a voter.
func (m *model) checkRule(s *state) error {
	if s.leader != nobody && !m.configOf(s, s.leader).voters.has(s.leader) {
		return errVoteless
	}
	return m.checkOutcome(s)
}

// checkOutcome also checks where the votes end up when all outages end, under each possible leader.
func (m *model) checkOutcome(s *state) error {
	healed := *s
	healed.leader, healed.successor, healed.believed = nobody, nobody, [slots]health{}
	for i := range m.processes(s.lost, s.removed).all {
		m.restart(&healed, i)
	}
	if m.settles[healed] {
		return nil
	}
	m.settles[healed] = true
	for lost := range m.losses(s).all {
		rest := healed
		rest.health[lost], rest.believed[lost], rest.logs[lost], rest.sizes[lost] = crashed, crashed, entry{}, 0
		for leader := range m.electable(&rest, rest.writers()).all {
			end, err := m.settle(rest, leader)
			if err == nil {
				err = m.checkVoters(&end)
			}
			if err != nil {
				return fmt.Errorf("lost: [%v], all others return, n%d leads: %w", setOf(lost)&^setOf(nobody), leader, err)
			}
		}
	}
	return m.checkElection(s)
}

// settle runs the planner without further faults until it has nothing to do, and returns that state.
func (m *model) settle(s state, leader slot) (state, error) {
	const stepsMax = 20
	m.elect(&s, leader)
	for range stepsMax {
		if !m.commit(&s) {
			return s, errNeedsRecovery
		}
		d := m.decide(&s)
		if d.verb == Nothing {
			return s, nil
		}
		m.carryOut(&s, d)
	}
	return s, fmt.Errorf("%w: they keep moving", errWrongVoters)
}

func (m *model) checkVoters(s *state) error {
	voters, running := m.configOf(s, s.leader).voters, s.writers()
	problem := ""
	switch shrunk := s.dropped != 0 && voters.len() < m.voters && (m.expect < m.voters || running.len() < m.voters); {
	case voters&^running != 0 && running&^voters != 0:
		problem = "a spare waits beside a lost voter"
	case shrunk: // by a removal, and no --bootstrap-expect or no node makes up for it
	case voters.len() == minVoters && running.len() == mostVoters-1 && s.seats&^running != 0: // a spare waits for a fifth node
	case firstSlots(m.voters)&running&^s.dropped&^voters != 0:
		problem = "a voter has not regained its vote"
	case voters.len() < m.voters || voters.len() > m.voters && !s.growthDue:
		problem = "their number has changed"
	}
	if problem != "" {
		return fmt.Errorf("%w: %v vote, and %s", errWrongVoters, voters, problem)
	}
	return nil
}

// TestModel checks in every state that the leader is a voter, and that after the loss of any node the
// others elect a leader and regain their votes. The model has one leader at a time, and no snapshots or
// edges. With -model.deeper 1 it takes ten minutes, and memory for 43 million states.
func TestModel(t *testing.T) {
	for _, m := range []model{
		{voters: 3, spares: 0, expect: 0, depth: 2},
		{voters: 3, spares: 1, expect: 3, depth: 2},
		{voters: 3, spares: 2, expect: 0, depth: 2},
		{voters: 5, spares: 0, expect: 0, depth: 1},
		{voters: 5, spares: 1, expect: 0, depth: 1},
		{voters: 5, spares: 2, expect: 5, depth: 1},
	} {
		t.Run(fmt.Sprintf("voters=%d,spares=%d", m.voters, m.spares), func(t *testing.T) {
			m.plan, m.depth = Plan, m.depth+*modelDeeper
			states, err := m.explore(m.checkRule)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%d faults and a loss: %d states, %d views", m.depth, states, len(m.decisions))
		})
	}
}

// demoteFirst is Plan with the other order of a takeover.
func demoteFirst(v View) Action {
	action := Plan(v)
	if id, ok := strings.CutSuffix(action.Why, " has stopped"); ok {
		return Action{Verb: Demote, ServerID: id}
	}
	return action
}

// keepStandIn is Plan without the return of a vote.
func keepStandIn(v View) Action {
	if action := Plan(v); action.Why != "it has returned" {
		return action
	}
	return Action{}
}

func TestModelFindsPlantedBugs(t *testing.T) {
	for name, test := range map[string]struct {
		model model
		want  error
	}{
		"the demotion comes first":           {model{plan: demoteFirst}, errNeedsRecovery},
		"a stand-in keeps the vote":          {model{plan: keepStandIn}, errWrongVoters},
		"non-voters get uncommitted changes": {model{plan: Plan, sendsEarly: true}, errNeedsRecovery},
		"a demoted successor takes over":     {model{plan: Plan, obeysBlindly: true, depth: 2}, errVoteless},
	} {
		t.Run(name, func(t *testing.T) {
			m := test.model
			m.voters, m.spares, m.expect, m.depth = 3, 1, 3, max(m.depth, 1)
			_, err := m.explore(m.checkRule)
			if t.Log(err); !errors.Is(err, test.want) {
				t.Errorf("want: %v", test.want)
			}
		})
	}
}

// TestModelWithTwoLosses checks which second loss needs a recovery. n3 is lost, and its vote moves to the spare n4.
// After each step, the test lists the nodes whose loss would then need a recovery.
func TestModelWithTwoLosses(t *testing.T) {
	for name, test := range map[string]struct {
		plan func(View) Action
		want []string // at the start, and with each change appended by n1 and then committed
	}{
		"promote first": {Plan, []string{"n1 n2", "n1 n2 n4", "n1 n2 n4", "n1", ""}},
		"demote first":  {demoteFirst, []string{"n1 n2", "n1 n2", "n1 n2", "n1", ""}},
	} {
		m := model{voters: 3, spares: 1, expect: 3, plan: test.plan}
		s := m.start()
		s.leader, s.health[3], s.believed[3] = 1, crashed, crashed
		for step, want := range test.want {
			if got := m.indispensable(&s, s.writers()); got.String() != want {
				t.Errorf("%s, step %d: the cluster depends on [%v], want [%s]", name, step, got, want)
			}
			if !s.isStable() {
				m.commit(&s)
			} else if d := m.decide(&s); d.verb != Nothing {
				m.carryOut(&s, d)
			}
		}
	}
}

func TestModelOfFiveVotersSurvivesTwoLosses(t *testing.T) {
	m := model{voters: 5, spares: 1, expect: 5, depth: 1 + *modelDeeper, plan: Plan}
	_, err := m.explore(func(s *state) error {
		for lost := range m.losses(s).all {
			if second := m.indispensable(s, m.processes(s.lost, s.removed)&^setOf(lost)); second != 0 {
				return fmt.Errorf("n%d and one of [%v] are lost: %w", lost, second, errNeedsRecovery)
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// indispensable returns the running servers without which the rest can elect no leader.
func (m *model) indispensable(s *state, running slotSet) (set slotSet) {
	for i := range running.all {
		if m.electable(s, running&^setOf(i)) == 0 {
			set |= setOf(i)
		}
	}
	return set
}
