package acl

import "crypto/rand"

// OwnerSecret stands in for the token of a caller who presents none on the socket in a member's data
// directory. Like the recovery token, it has all rights and needs no quorum. It never leaves this process.
var OwnerSecret = rand.Text()

var (
	ownerHash   = hashOf(OwnerSecret)
	ownerRights = AllRights("owner", "the owner of the data directory")
)
