package cli

import (
	"regexp"
	"strings"
	"testing"
)

func TestAdviceNamesCommandsAndFlagsThatExist(t *testing.T) {
	commandLine := regexp.MustCompile(`rollcall ((?:[a-z]+ ?)+)(?:[A-Z]+ )?(?:--([a-z-]+))?`)

	for _, guess := range guesses {
		for word := range strings.FieldsSeq(guess.words) {
			if allCommands()[word] != nil || adviceFor(word) != guess.advice {
				t.Errorf("%s is a command, or is listed twice", word)
			}
		}

		for _, match := range commandLine.FindAllStringSubmatch(guess.advice, -1) {
			cmd, _, err := NewRoot("test").Find(strings.Fields(match[1]))
			cmd.InitDefaultHelpFlag()

			flag := match[2]
			if err != nil || !cmd.HasParent() || flag != "" && cmd.Flag(flag) == nil {
				t.Errorf("got the advice %q, want a command and a flag that exist", match[0])
			}
		}
	}
}
