// Package throwaway runs a Vault or OpenBao server on a private copy of a cluster's storage, which has today's rights and
// one mount from the past. The copy is safe because of what it lacks:
//
//   - It has no leases of secrets, so it revokes none.
//   - Its other engines and its auth methods have no settings, so they reach no other system.
//   - It reads tokens and policies from the ring for each request, and reloads after a change of an entity or a group, so it
//     honors no right that was taken away.
//   - Its address has a secret, so it does not serve the other users of its machine.
//   - Of the real server's blocks, it has only the seal, the plugins and the audit devices, so it announces itself nowhere.
//   - Its writes stay in this process, whose access to the ring has no method that writes.
//
// storage.go selects the keys, and follow.go keeps them current. config.go derives the configuration, and run.go starts the
// server behind the proxy of proxy.go. reopen.go keeps the namespaces with their own seals usable.
package throwaway
