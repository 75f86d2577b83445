//go:build linux

package main

import (
	"slices"
	"testing"
)

func TestScenariosAreParsed(t *testing.T) {
	for text, want := range map[string]int{
		"kill": 1, "kill,pause": 2, "kill+pause": 1, "kill+pause+loss,delay": 2,
		"kill+handover": 1, "shrink+kill": 1, "shrinks": len(faults), "routine": 2 * len(actions) * len(faults),
		"all": len(faults), "pairs": len(faults) * (len(faults) - 1) / 2, "all,pairs": len(faults) * (len(faults) + 1) / 2,
	} {
		list, err := parseScenarios(text)
		if err != nil || len(list) != want {
			t.Errorf("%s: %d scenarios, %v; want %d", text, len(list), err, want)
		}
	}
	for _, text := range []string{"", "nonsense", "kill+", "kill pause"} {
		if _, err := parseScenarios(text); err == nil {
			t.Errorf("%q is a list of scenarios", text)
		}
	}
	list, err := parseScenarios("kill+delay")
	if err != nil || list[0].String() != "kill+delay" {
		t.Errorf("%v, %v", list, err)
	}
}

func TestEveryFaultIsDescribed(t *testing.T) {
	for _, f := range slices.Concat(faults, actions) {
		if f.about == "" {
			t.Errorf("%s has no description for --scenarios list", f.name)
		}
	}
}
