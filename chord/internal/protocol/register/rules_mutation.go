//go:build mutation

package register

import (
	"github.com/chord-plugin/chord-plugin/internal/base/mutation"
)

// Rules lists the rules that can be disabled, under the names that the executable model uses.
var Rules = mutation.New(
	"noevictfloor", "amnesia", "reissue", "reapply", "noreadback", "deadshortcut", "accnotpromise", "nowindow", "noepoch", "mergebelowfloor", "nobound", "nogcfloor", "forgetfate", "nogone", "forgetstamp", "aebelowpromise", "forgetjoint",
	"votebase", "votepromise", "voteconflict", "votesession", "votefence", "voteforgot",
	"holdreads", "holdprepares", "holdaccepts", "holdreadset", "holdsession", "holdcopies", "holdforget",
	"firstonly", "deadagain", "noundo", "untagged", "buildondoubt", "mixedbatch", "nowastagged", "adoptdead", "settleuntagged", "unprepared", "uncertain", "latenothing",
	"anysighting", "laststamp", "anyterm", "outliveterm", "keepforwarded",
	"dropforgotten", "dropdead", "dropuntold", "dropfloor",
	"offerfirst", "offerstale", "offernear", "offerunchosen", "offerunsynced", "offerunbound", "offerunmarked", "offerbelow",
	"offerminority", "offeroneside", "offerballot", "offercertain", "offerforgot",
	"rivalunchosen", "rivalolder", "forgetown", "lostdead",
)

func holds(r rule) bool { return Rules.Holds(int(r)) }
