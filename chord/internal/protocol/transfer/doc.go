// Package transfer implements the state transfer of a ring change: it copies to a member the keys that it
// will own once the change has ended. The node and the simulation both run Copy through the Ring interface.
//
// A key's value is the highest cell that a majority of its owners has accepted, and no node knows which
// majority that is. The member therefore reads each key from members that cover the old configuration,
// which means that they include a majority of every key's owners, and takes the highest cell.
//
//  1. The member copies the keys in order, one range at a time. Each range needs answers from such
//     members, but not always from the same ones. A member that does not answer is skipped for that range,
//     and is used again for a later one.
//  2. It takes the highest cell of each key. A cell that a majority holds is chosen, and is stored
//     unconditionally. Any other cell may or may not be chosen, so a promise may prevent its adoption.
//  3. Finally it takes over the promises that those members made in the old configuration, so that no
//     proposer can get a value chosen below a cell that was prepared there.
//
// The copy resumes after a restart; see Progress.
package transfer
