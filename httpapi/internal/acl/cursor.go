package acl

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A ring's cursor holds log positions, which count all writes. Two cursors would therefore tell a token
// whether and how often hidden keys have changed. Agents encrypt the cursors of such tokens with a key that
// the ring stores beside the tokens, so that every agent can decrypt them.

const (
	// cursorKeyRecord is the name of the record that holds the key. The first agent that seals a cursor
	// creates it. Earlier versions ignore it, and so does a restore.
	cursorKeyRecord = "cursor-key"
	// cursorKeySize selects AES-256.
	cursorKeySize = 32
	// cursorKeyAge is how long an agent uses the key before it reads the record again. The record never
	// changes, but a forced removal of members can lose it.
	cursorKeyAge = 10 * time.Second
	// sealedPrefix begins every sealed cursor.
	sealedPrefix = "acl1-"
	// cursorBlock is the number of characters to a multiple of which a cursor is padded, so that its length
	// says little about the positions in it.
	cursorBlock = 64
)

// cursorEncoding has exactly the alphabet of a cursor. A cursor is decoded with it before it is encrypted,
// and so grows by a constant instead of a third.
var cursorEncoding = base64.RawURLEncoding.Strict()

// cursorKey is the ring's key, with the time at which it was read.
type cursorKey struct {
	cipher.AEAD
	at time.Time
}

// SealCursor encrypts a cursor of the change feed. The result differs each time, even for the same cursor.
func (res *Resolver) SealCursor(ctx context.Context, cursor backend.Cursor) (backend.Cursor, error) {
	key, err := res.loadCursorKey(ctx)
	if err == nil && key == nil {
		key, err = res.createCursorKey(ctx)
	}
	if err != nil {
		return "", err
	}
	padding := cursorBlock - len(cursor)%cursorBlock
	plain, err := cursorEncoding.AppendDecode([]byte{byte(padding)}, []byte(string(cursor)+strings.Repeat("A", padding)))
	if err != nil {
		return "", backend.Errorf(backend.Internal, "", "the backend returned a malformed cursor: %w", err)
	}
	sealed := sealedPrefix + cursorEncoding.EncodeToString(key.Seal(nil, nil, plain, nil))
	if len(sealed) > backend.MaxCursorSize {
		return "", backend.Errorf(backend.TooLarge, "", "the encrypted cursor would have more than %d bytes; use a token that may read all keys", backend.MaxCursorSize)
	}
	return backend.Cursor(sealed), nil
}

var errForeignCursor = invalidf("the cursor is damaged or belongs to another ring; pass the cursor of the last result unchanged, or start over without one")

// OpenCursor reverses SealCursor. It returns a cursor that is not sealed unchanged.
func (res *Resolver) OpenCursor(ctx context.Context, cursor backend.Cursor) (backend.Cursor, error) {
	text, sealed := strings.CutPrefix(string(cursor), sealedPrefix)
	if !sealed {
		return cursor, nil
	}
	box, err := cursorEncoding.DecodeString(text)
	if err != nil {
		return "", errForeignCursor
	}
	key, err := res.loadCursorKey(ctx)
	switch {
	case err != nil:
		return "", err
	case key == nil:
		return "", errForeignCursor
	}
	plain, err := key.Open(nil, nil, box, nil)
	if err != nil || len(plain) == 0 {
		return "", errForeignCursor
	}
	padded := cursorEncoding.EncodeToString(plain[1:])
	size := len(padded) - int(plain[0])
	if size <= 0 {
		return "", errForeignCursor
	}
	return backend.Cursor(padded[:size]), nil
}

// loadCursorKey returns the ring's key, or nil if the ring has none.
func (res *Resolver) loadCursorKey(ctx context.Context) (*cursorKey, error) {
	if key := res.cursorKey.Load(); key != nil && time.Since(key.at) < cursorKeyAge {
		return key, nil
	}
	e, err := res.store.Record(ctx, cursorKeyRecord, false)
	if err != nil || e == nil {
		return nil, err
	}
	var aead cipher.AEAD
	block, err := aes.NewCipher(e.Value)
	if err == nil {
		aead, err = cipher.NewGCMWithRandomNonce(block)
	}
	if err != nil {
		return nil, backend.Errorf(backend.Internal, "", "the ring's record %s cannot be read: %w", cursorKeyRecord, err)
	}
	key := &cursorKey{aead, time.Now()}
	res.cursorKey.Store(key)
	return key, nil
}

// createCursorKey stores a random key unless another call is faster, and returns the key that the ring has.
func (res *Resolver) createCursorKey(ctx context.Context) (*cursorKey, error) {
	secret := make([]byte, cursorKeySize)
	rand.Read(secret)
	failed := res.write(ctx, []backend.TxnOp{{Verb: backend.VerbCAS, Key: cursorKeyRecord, Value: secret}})
	key, err := res.loadCursorKey(ctx)
	if err == nil && key == nil {
		err = backend.Errorf(backend.NotReady, "", "the ring could not store the key that encrypts cursors; try again: %v", failed)
	}
	return key, err
}
