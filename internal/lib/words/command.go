package words

import "strings"

// ShellWord returns an id or a name as one word of a suggested command. It prefers double quotes, which
// sh, fish, PowerShell and cmd.exe all know, and in which no character of an id is special.
func ShellWord(name string) string {
	switch {
	case strings.ContainsAny(name, "\"$`\\!"):
		return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
	case strings.ContainsAny(name, "|'# &;<>()[]{}*?,") || strings.IndexAny(name, "~=") == 0:
		return `"` + name + `"`
	}
	return name
}

// Command returns a suggested command with one argument, such as "rollcall mailbox requeue web-1 --all --ns shop".
func Command(verb, ns, argument string, flags ...string) string {
	parts := append([]string{}, flags...)
	if ns != "default" {
		parts = append(parts, "--ns", ns)
	}

	if strings.HasPrefix(argument, "-") { // it must not pass for a flag
		parts = append(parts, "--", ShellWord(argument))
	} else {
		parts = append([]string{ShellWord(argument)}, parts...)
	}
	return "rollcall " + verb + " " + strings.Join(parts, " ")
}
