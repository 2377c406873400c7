// Package ringtest is the fixture for tests of a node's components. It runs the lowest two layers, core
// and replica, as real nodes on loopback with a fixed configuration. A test attaches the components that
// it needs. Nothing else runs in the background, so a test controls every repair and collection.
// Inside Virtual, the nodes run in virtual time on an in-memory network.
//
// Tests of whole nodes are in package chord. They share this package's helpers.
package ringtest
