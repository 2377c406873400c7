// Package socket reads and writes connections without waking other threads.
//
// Go's sockets never block, yet its scheduler is told of each read and write as of a call that
// may. That wakes the runtime's monitor, which then looks every 20 µs and hands the processor of a
// longer write to another thread. For small messages this is a sixth of a member's processor time.
// Waiting, deadlines and closing stay with package net.
package socket
