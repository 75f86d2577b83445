package ticketid

import "testing"

func TestALeaseIsATicketsUnderThePrefixOfItsOwner(t *testing.T) {
	const owner, prefix = "ann+chat@example.org", "fhsanvhjpql3mtyautjxlvla." // stored ids depend on it
	if got := Prefix(owner); got != prefix {
		t.Fatalf("the prefix is %q, want %q", got, prefix)
	}
	for _, c := range []struct {
		id, owner string
		want      bool
	}{
		{prefix + "tab", owner, true},
		{prefix, owner, true},
		{prefix + "tab", "bob", false},
		{prefix + "tab", "", false},
		{Prefix("") + "tab", "", false},
		{prefix[:len(prefix)-1], owner, false},
		{"phone-17", owner, false},
		{"paymentprocessingservice.eu-1", owner, false}, // has the shape of a prefix
	} {
		if got := Matches(c.id, c.owner); got != c.want {
			t.Errorf("Matches(%q, %q) = %v, want %v", c.id, c.owner, got, c.want)
		}
	}
}
