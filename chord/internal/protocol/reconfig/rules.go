//go:build !mutation

package reconfig

func holds(rule) bool { return true }

func floorHolds(floorRule) bool { return true }
