// Package standby encodes the state of a standby ring in the name of a restore, ring.Configuration.Restoring.
//
// A standby is a ring whose restore has ended without opening it. The name then says which point it holds. Every restore
// replaces that name before it writes, so a ring that is between two points claims neither. Members of earlier versions
// take either name for an unfinished restore, and serve nothing.
//
// The next restore writes only the changes since that point, and a promotion is such a restore that opens the ring. The
// follower (agent/command/restore_standby.go) obeys these rules:
//
//   - Without -replace, it takes over from no ring that serves keys, so it may keep running after a promotion.
//   - It stays one increment behind, and loads everything if following would cost much more. Package points gives the
//     reasons in standby.go.
//   - It sends the other ring's ACL records, which take effect only with a promotion.
package standby
