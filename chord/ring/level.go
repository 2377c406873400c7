package ring

import "fmt"

// Level is the highest level that this build knows. A ring's level says what its
// members may send and store: what a build of a lower level would refuse, drop or
// misread waits until the ring has the level of those that know it. It rises by
// itself once all members do, and never falls.
const Level = 3

// since holds the first version that knows each level.
var since = [Level + 1]string{1: "0.1.0", 2: "0.2.0", 3: "0.3.0"}

// Understood returns the level that a node knows which said this: one of the first
// version says nothing.
func Understood(said int) int { return max(said, 1) }

// Needs names the versions of chord-plugin that know a level.
func Needs(level int) string {
	if level < 1 || level > Level {
		return "a newer version of chord-plugin, such as the ring's members run"
	}
	return fmt.Sprintf("chord-plugin %s or newer", since[level])
}
