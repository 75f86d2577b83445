//go:build !unix

package doctor

func checkOwners(string) []finding { return nil }
