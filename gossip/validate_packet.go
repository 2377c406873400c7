package gossip

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"

	"github.com/chord-plugin/chord-plugin/internal/base/msgcheck"
)

const (
	// maxPacket bounds a UDP packet. Our nodes send 1,400 bytes at most.
	maxPacket = 4096
	// maxNested bounds the nesting depth of messages in a packet.
	maxNested = 3
	// encryptionVersion is the first byte of what our nodes encrypt. It is not authenticated, and
	// memberlist panics on the padding of a recorded message that is replayed as version 0.
	encryptionVersion = 1
)

// newCiphers returns the ciphers that memberlist uses with the keys.
func newCiphers(keys [][]byte) ([]cipher.AEAD, error) {
	ciphers := make([]cipher.AEAD, len(keys))
	for i, key := range keys {
		block, err := aes.NewCipher(key)
		if err != nil {
			return nil, err
		}
		if ciphers[i], err = cipher.NewGCM(block); err != nil {
			return nil, err
		}
	}
	return ciphers, nil
}

// decrypt decrypts b, which is a version byte, a nonce and a ciphertext, with the first key that works.
func decrypt(keys []cipher.AEAD, b, additional []byte) (plain []byte, ok bool) {
	for _, key := range keys {
		if start := 1 + key.NonceSize(); len(b) > start {
			if plain, err := key.Open(nil, b[1:start], b[start:], additional); err == nil {
				return plain, true
			}
		}
	}
	return nil, false
}

// validatePacket reports whether a UDP packet is safe for memberlist to read, and how many indirect pings
// it requests. It calls onAck with the body of each well-formed ack.
func validatePacket(b []byte, keys []cipher.AEAD, onAck func(body []byte)) (indirect int, ok bool) {
	if len(b) == 0 || len(b) > maxPacket {
		return 0, false
	}
	if len(keys) > 0 {
		if b[0] != encryptionVersion {
			return 0, false
		}
		if b, ok = decrypt(keys, b, nil); !ok {
			return 0, true // memberlist fails too, and logs that the keys differ
		}
	}
	return validateMessage(b, 0, onAck)
}

// validateMessage validates one message of a packet, which may contain others. It rejects compressed
// messages, which our nodes never send.
func validateMessage(b []byte, depth int, onAck func(body []byte)) (indirect int, ok bool) {
	if len(b) < 2 || depth == maxNested {
		return 0, false
	}
	switch kind, body := b[0], b[1:]; kind {
	case userKind:
		return 0, true
	case pingKind, indirectKind, ackKind, nackKind, suspectKind, aliveKind, deadKind:
		if kind == indirectKind {
			indirect = 1
		}
		_, err := msgcheck.Size(body, nil)
		if kind == ackKind && err == nil {
			onAck(body)
		}
		return indirect, err == nil
	case checksumKind:
		return validateMessage(body[min(4, len(body)):], depth+1, onAck)
	case compoundKind:
		count, sizes := int(body[0]), body[1:]
		if len(sizes) < 2*count {
			return 0, false
		}
		rest := sizes[2*count:]
		for i := range count {
			size := int(binary.BigEndian.Uint16(sizes[2*i:]))
			if size > len(rest) {
				return 0, false
			}
			n, ok := validateMessage(rest[:size], depth+1, onAck)
			if !ok {
				return 0, false
			}
			indirect, rest = indirect+n, rest[size:]
		}
		return indirect, true
	}
	return 0, false
}
