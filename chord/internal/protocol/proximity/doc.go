// Package proximity ranks the members of a ring by how near they are to a node, so that reads can ask the
// nearest owners first. Members in the node's own zone come first, because clouds charge for traffic between
// zones. Round-trip times decide the rest.
//
// The ranking is coarse on purpose. Members with similar round-trip times are equally near, so they share
// the load, and all members on one LAN have the same rank.
//
// The package is pure: the caller supplies the measurements.
package proximity
