//go:build !mutation

package register

import "github.com/chord-plugin/chord-plugin/chord/ring"

func holds(rule) bool { return true }

func breakOfferQuorum(*ring.Group, uint16) bool { return false }
