package ring

import "fmt"

// Level is the highest level that this build supports. A ring's level determines what its members may send
// and store. Anything that an older build would reject, drop or misread is withheld until the ring reaches
// the level that introduced it. The level rises automatically once all members support a higher one, and
// never falls.
const Level = 5

// firstVersion holds the first version that supports each level.
var firstVersion = [Level + 1]string{1: "0.1.0", 2: "0.2.0", 3: "0.3.0", 4: "0.4.0", 5: "0.6.0"}

// SupportedLevel returns the level that a node supports, given the level that it announced. Nodes of the first
// version announce none.
func SupportedLevel(announced int) int { return max(announced, 1) }

// VersionsFor describes the versions of chord-plugin that support a level, for use in messages.
func VersionsFor(level int) string {
	if level < 1 || level > Level {
		return "a newer version of chord-plugin, such as the one that the ring's members run"
	}
	return fmt.Sprintf("chord-plugin %s or newer", firstVersion[level])
}
