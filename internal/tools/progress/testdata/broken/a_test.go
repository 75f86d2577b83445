package broken

var _ = misspelled
