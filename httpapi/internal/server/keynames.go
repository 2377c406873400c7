package server

import (
	"context"
	"fmt"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
)

// The reports of a forced removal name damaged keys, but the routes that return them require no right on any key.

// seesKeyNames reports whether the caller may learn the name of any key. As in a verification, those include the records
// of sessions and tokens. It uses the rights that admitted the request, because the ring may have halted since.
func seesKeyNames(ctx context.Context) bool {
	r := callerOf(ctx).admitted.Load()
	return r != nil && r.MayAll(acl.Read, acl.Key, "") && r.MayAll(acl.Read, acl.Session, "") && r.May(acl.Read, acl.ACL, "")
}

// withheldNames returns the text that replaces the names of count keys.
func withheldNames(count int) string {
	noun := "keys"
	if count == 1 {
		noun = "key"
	}
	return fmt.Sprintf("%d %s (names are shown only to a token with read on every key, on every session and on acl)", count, noun)
}

// hideDroppedKeys removes from a status the names that the caller may not see.
func hideDroppedKeys(ctx context.Context, s *ringadmin.Status) {
	if s.DroppedKeys != "" && !seesKeyNames(ctx) {
		s.DroppedKeys = withheldNames(s.DroppedCount)
	}
}

// hideUnreadableKeys is like hideDroppedKeys, for the report of a removal.
func hideUnreadableKeys(ctx context.Context, report *ringadmin.RemoveReport) {
	if seesKeyNames(ctx) {
		return
	}
	for i, u := range report.Unreadable {
		report.Unreadable[i].Keys = withheldNames(u.Count)
	}
}
