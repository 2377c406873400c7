package agent

import "github.com/chord-plugin/chord-plugin/internal/format/conftext"

// The agent and the CLI share these with hosts, which must be able to do without this package.
var (
	Equivalent  = conftext.Equivalent
	Near        = conftext.Near
	Nearest     = conftext.Nearest
	Redact      = conftext.Redact
	RedactError = conftext.RedactError
	TrimPath    = conftext.TrimPath
	TrimSpace   = conftext.TrimSpace
)

const hidden = conftext.Hidden
