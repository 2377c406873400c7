// Package ringsecret derives everything that secures a ring's traffic from one secret that its nodes share.
//
// # Derivation
//
// A secret is 32 random bytes. HKDF-SHA256 (RFC 5869) expands it, under a separate label each, into the key that
// encrypts gossip, the Ed25519 key of a certificate authority (CA), and a public name. Every node computes the same CA,
// and issues itself a certificate for a new key when it starts. The mesh runs mutual TLS 1.3 with those certificates.
// The secret and the derived keys are neither sent nor stored. The labels and the CA's subject are part of the protocol.
//
// # Trust model
//
// A handshake proves that both ends know the secret, and nothing else:
//
//   - Whoever knows the secret can issue any certificate, and can therefore be any member, at any address, and read and
//     write every key. A client node is as trusted as a member. Binding a certificate to an address, a role or a node's
//     ID would exclude nobody, so none is bound. The mesh's own hello detects a dial that has reached the wrong node.
//   - Certificates are valid at all dates, so there is nothing to renew, and a wrong clock shuts nobody out. They cannot
//     be revoked either. The only way to shut a machine out is to replace the secret on all others.
//   - Rings with the same secret trust each other. Their IDs and names keep them apart only against mistakes.
//   - An eavesdropper can test guesses against captured gossip or the public name, and HKDF does not slow that down. A
//     secret must therefore be random. Parse refuses text and simple patterns, but cannot recognize the hash of a password.
//   - Whoever learns the secret later can decrypt recorded gossip, which describes the nodes. Recorded mesh traffic, which
//     holds the keys and values, stays confidential, because TLS 1.3 has forward secrecy.
//   - Recorded gossip can be replayed. It is only advisory, and opens no connection of the mesh.
//   - The secret protects neither the HTTP API nor data at rest.
//
// # Rotation
//
// A node has a list of credentials, each of which is a secret, or a gossip key with certificates from files. It sends
// gossip and dials with the first, and accepts all of them, so it is open to the holders of any. A dialer sends the
// secret's public name in the TLS extension SNI, and the listener answers with that secret. Both ends of a connection
// thus prove the same credential, and the CAs of different credentials never share a pool.
package ringsecret
