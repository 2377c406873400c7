package hostkeys

import (
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/ringkeys"
)

// This file and tables.go hold what we assume about Vault and OpenBao, which promise none of it. Compare both with each
// of their releases, together with the statements in package hostsql, which also names the supported versions.

// The keys, relative to the prefix of a cluster.
const (
	// Core holds the keys that hosts need to unseal, to change their role, and to report their health.
	Core = "core/"
	// ActiveLock is the lock that makes a server active.
	ActiveLock = ringkeys.HostLock
	// ShortLock is our own. It lets a standby end the ActiveLock of a dead machine early; see package pgsocket.
	ShortLock = "core/short-lock"
	// InitLock is the lock under which hosts initialize the storage. It does not make a server active, and OpenBao
	// never releases it if it finds that another server was faster.
	InitLock = "core/initialize-lock"
	// Keyring exists in every initialized storage, also before any server has been active on this ring.
	Keyring = "core/keyring"
	// StoredRootKey holds the root key, encrypted by the seal. A host reads it to unseal, which it cannot do while
	// it initializes the storage.
	StoredRootKey = "core/hsm/barrier-unseal-keys"
	// RecoveryConfig is written by an initialization with auto-unseal.
	RecoveryConfig = "core/recovery-config"
	// WrappingKey is read by a server that begins to serve requests. An initialization finds it missing.
	WrappingKey = "core/wrapping/jwtkey"
	// FeatureFlags is written by Vault just before that.
	FeatureFlags = "core/cluster/feature-flags"
	// Migration keeps hosts from starting while it exists. Their command operator migrate sets it at its source before
	// it reads all keys, and package hosting or an import sets it at the destination.
	Migration = "core/migration"
	// MoveLocks is our own folder. The imports of Raft directories hold its keys.
	MoveLocks = "core/move-locks/"
	// MoveNotes is our own folder too. Until a move has finished, it says which keys its imports have written.
	MoveNotes = "core/move-notes/"
	// LastKey sorts last among the keys that every initialized storage has, so it ends a migration.
	LastKey = "sys/token/salt"
	// Namespaces holds the keys of all namespaces but the root.
	Namespaces = "namespaces/"
	// RaftChunks holds the parts of large Raft messages, which mean nothing to another storage.
	RaftChunks = "raftchunking/"
)

// serverFolders hold the keys of Vault and OpenBao. Any release may add one, as OpenBao 2.6 did with the last.
var serverFolders = []string{"audit/", "auth/", Core, "logical/", Namespaces, "sys/", "workflows/"}

// SettingsAPI is the path at which a server's API shows its configuration.
const SettingsAPI = "sys/config/state/sanitized"

// Commands recognize an active server on Vault's storage "consul" by its default path and the name of its sessions.
const (
	ConsulPrefix      = "vault/"
	ConsulSessionName = "Vault Lock"
)

// The timers of the storages "postgresql" and "cockroachdb", to which package pgsocket times its answers.
const (
	// LockPollInterval is the period of the ticker on which a standby asks for a lock.
	LockPollInterval = time.Second
	// LockRenewInterval is the period of the ticker on which the holder renews it.
	LockRenewInterval = 5 * time.Second
	// LockTTL is how long hosts expect a lock to last without a renewal.
	LockTTL = 15 * time.Second
)
