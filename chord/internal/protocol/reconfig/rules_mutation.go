//go:build mutation

package reconfig

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New("endbyold", "endearly", "undoended", "noflush", "nopurge", "forcedearly", "forcedbehind", "endunentered")

func holds(r rule) bool { return Rules.Holds(int(r)) }

// FloorRules lists the rules of a ring with a floor that can be disabled.
var FloorRules = mutation.New("stayput", "nofloor", "onebyone", "latereplace", "latereap", "earlyready", "stopinchange", "stopbeforejoin", "stopapart")

func floorHolds(r floorRule) bool { return FloorRules.Holds(int(r)) }
