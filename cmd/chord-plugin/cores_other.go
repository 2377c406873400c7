//go:build !unix

package main

import "time"

func processorTime() (_ time.Duration, known bool) { return 0, false }
