//go:build !unix

package inherited

import "errors"

func duplicate(int, int) (int, error) { return 0, errors.ErrUnsupported }
