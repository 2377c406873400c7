//go:build !linux

package pinned

import "os"

func hold(string) (*os.File, error) { return nil, nil }
