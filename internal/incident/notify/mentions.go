package notify

import "regexp"

// mention matches what a chat server expands to many people. Discord also finds its two at the beginning of a longer
// word. The others must end there, which leaves an id such as web@allegro as it is.
var mention = regexp.MustCompile(`(?i)@(everyone|here|(?:channel|all)(?:\b|_))`)

// disarm puts a word joiner into mentions. Every format needs that, since a bridge may pass any message on to a chat.
func disarm(text string) string { return mention.ReplaceAllString(text, "@\u2060$1") }
