// Package bulk says which writes are so large that they must give way to renewals and other small writes. Admission
// control and the store share that size.
package bulk

// Size is the number of bytes from which a write is a bulk write.
const Size = 32 << 10
