// Package txnsim is a deterministic simulation of transactions. It runs the production transaction code
// over simulated registers and checks the clients' history for strict serializability. Processes are
// coroutines of one goroutine, so a seed reproduces a run exactly.
//
// The registers are linearizable, but calls to them can be slow or lost, and an indeterminate call can take
// effect much later. Clocks differ by minutes, and coordinators crash at any step. There are three
// workloads:
//
//   - Run is a short run on a few keys, checked by searching for a serial order.
//   - RunSessions adds locks and expiring keys. Session holders renew by their own clocks and may stall
//     beyond their TTL, while the owners expire sessions by other clocks.
//   - RunLists is a long list-append workload on many keys, checked by package history. Keys move between
//     members, and clients write with the fences of several locks.
//
// In half of the seeds, transactions commit by votes as well as through intents.
//
// With Options.Zones, listings read up to nine members in three zones, which fail in turn.
package txnsim
