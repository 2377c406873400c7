// Package uuid generates the IDs of sessions, ACL tokens and policies.
package uuid

import "uuid"

// New returns a random (version 4) UUID in its canonical lowercase form. The
// bits come from crypto/rand, so the result is suitable as a secret.
func New() string { return uuid.NewV4().String() }
