//go:build !linux

package main

import (
	"os"
	"time"
)

func newAlarm() (rings <-chan os.Signal, set func(time.Duration)) { return nil, func(time.Duration) {} }
