//go:build mutation

package cut

import "github.com/chord-plugin/chord-plugin/internal/base/mutation"

// Rules lists the rules that can be disabled.
var Rules = mutation.New("instantmoved", "instantfew", "instantdoubt", "instanttorn",
	"instantgap", "instanttooold", "instantballots", "instantforgotten", "instantlate", "instantrestoring")

func holds(r rule) bool { return Rules.Holds(int(r)) }
