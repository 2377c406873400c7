// Package hostsql lists the statements that the PostgreSQL storage of Vault and OpenBao sends. They are the protocol
// between a host and package pgsocket, so each is spelled as it arrives, except for white space. Vault's storage
// "cockroachdb" sends others; see cockroach.go.
//
// The tables have OpenBao's default names. Vault's begin with vault_ instead of openbao_.
//
// "Vault" stands for versions 1.14 to 2.2, and "OpenBao" for versions 2.1 to 2.7.
package hostsql

import (
	"regexp"
	"slices"
	"strings"
)

// The products, as status names them.
const (
	Vault   = "Vault"
	OpenBao = "OpenBao"
)

const (
	vaultTables   = `"vault_`
	openBaoTables = `"openbao_`

	keys  = `"openbao_kv_store"`
	locks = `"openbao_ha_locks"`
)

// Both hosts send these. A path is a folder with a slash at each end, and a key is a name in it.
const (
	// CheckVersion is sent once, when the process starts.
	CheckVersion = `SELECT current_setting('server_version_num')::int >= 90500`
	// Put takes the parent's path, the path, the key and the value.
	Put = `INSERT INTO ` + keys + ` VALUES($1, $2, $3, $4)` +
		` ON CONFLICT (path, key) DO UPDATE SET (parent_path, path, key, value) = ($1, $2, $3, $4)`
	// Get and Delete take the path and the key.
	Get    = `SELECT value FROM ` + keys + ` WHERE path = $1 AND key = $2`
	Delete = `DELETE FROM ` + keys + ` WHERE path = $1 AND key = $2`
	// LockValue takes the key of a lock.
	LockValue = `SELECT ha_value FROM ` + locks + ` WHERE NOW() <= valid_until AND ha_key = $1`
	// Unlock takes the holder's identity and the key.
	Unlock = `DELETE FROM ` + locks + ` WHERE ha_identity=$1 AND ha_key=$2`
)

const (
	names      = `SELECT key FROM ` + keys + ` WHERE path = $1`
	folderName = `substring(substr(path, length($1)+1) from '^.*?/')`
	folders    = ` UNION ALL SELECT DISTINCT ` + folderName + ` FROM ` + keys + ` WHERE parent_path LIKE $1 || '%'`
)

// A listing takes the path, and then the name after which the page begins, and its size.
const (
	// ListUnsorted is Vault's only listing.
	ListUnsorted = names + folders
	// List, ListAfter and ListPage are OpenBao's.
	List      = names + folders + ` ORDER BY key`
	ListAfter = names + ` AND key > $2` + folders + ` AND ` + folderName + ` > $2 ORDER BY key`
	ListPage  = ListAfter + ` LIMIT $3`
)

const (
	lockColumns = `(ha_identity, ha_key, ha_value, valid_until)`
	lockEnd     = `NOW() + $4 * INTERVAL '1 seconds'`
	setLock     = `SET ` + lockColumns + ` = ($1, $2, $3, ` + lockEnd + `)`
)

// These take the identity of a would-be holder, the key, the value and, except for CheckLock, the TTL in seconds.
const (
	// Acquire, Renew and CheckLock come from OpenBao 2.5 and later. CheckLock precedes each write.
	Acquire = `INSERT INTO ` + locks + ` as t ` + lockColumns + ` VALUES ($1, $2, $3, ` + lockEnd + ` )` +
		` ON CONFLICT (ha_key) DO UPDATE ` + setLock + ` WHERE (t.valid_until < NOW() AND t.ha_key = $2)`
	Renew     = `UPDATE ` + locks + ` ` + setLock + ` WHERE (ha_identity = $1 AND ha_key = $2)`
	CheckLock = `SELECT COUNT(*) FROM ` + locks +
		` WHERE ha_identity=$1 AND ha_key=$2 AND ha_value=$3 AND valid_until > NOW()`
	// AcquireOrRenew comes from Vault, and from OpenBao up to 2.4.
	AcquireOrRenew = Acquire + ` OR (t.ha_identity = $1 AND t.ha_key = $2)`
)

const (
	createKeys = `CREATE TABLE IF NOT EXISTS ` + keys + ` (parent_path TEXT COLLATE "C" NOT NULL,` +
		` path TEXT COLLATE "C", key TEXT COLLATE "C", value BYTEA, CONSTRAINT `
	createLocks = `CREATE TABLE IF NOT EXISTS ` + locks + ` ( ha_key TEXT COLLATE "C" NOT NULL,` +
		` ha_identity TEXT COLLATE "C" NOT NULL, ha_value TEXT COLLATE "C",` +
		` valid_until TIMESTAMP WITH TIME ZONE NOT NULL, CONSTRAINT `
)

// OpenBao creates its schema when it starts.
const (
	// These come from version 2.5.4 and later.
	CreateKeys  = createKeys + `"openbao_kv_store_pkey" PRIMARY KEY (path, key));`
	CreateIndex = `CREATE INDEX IF NOT EXISTS "openbao_kv_store_idx" ON ` + keys + ` (parent_path);`
	CreateLocks = createLocks + `"openbao_ha_locks_pkey" PRIMARY KEY (ha_key));`
	// These come from the versions before.
	OldCreateKeys  = createKeys + `pkey PRIMARY KEY (path, key));`
	OldCreateIndex = `CREATE INDEX IF NOT EXISTS parent_path_idx ON ` + keys + ` (parent_path);`
	OldCreateLocks = createLocks + `ha_key PRIMARY KEY (ha_key));`
)

const (
	ifReplica = `SELECT value.index::varchar FROM ( SELECT CASE pg_is_in_recovery() WHEN true THEN `
	ifPrimary = ` ELSE pg_current_wal_lsn() END AS index ) AS value;`
)

// A server sends one of these with every successful response, and the active one also after each write.
const (
	// LogPosition comes from OpenBao 2.7.1 and later, and OldLogPosition from 2.7.0.
	LogPosition    = ifReplica + `pg_last_wal_replay_lsn()` + ifPrimary
	OldLogPosition = ifReplica + `pg_last_wal_receive_lsn()` + ifPrimary
)

// The hosts' driver, pgx, sends these itself. Only OpenBao has transactions.
const (
	// Ping comes from pgx 5, and OldPing from pgx 4.
	Ping          = `-- ping`
	OldPing       = `;`
	Begin         = `begin isolation level repeatable read`
	BeginReadOnly = Begin + ` read only`
	Commit        = `commit`
	Rollback      = `rollback`
)

// Deallocated returns the name of the prepared statement that a normalized statement drops. pgx 4 drops all that a host
// has prepared itself before it closes a connection.
func Deallocated(sql string) (name string, ok bool) {
	quoted, ok := strings.CutPrefix(sql, "deallocate ")
	return strings.Trim(quoted, `"`), ok
}

// Normalize returns a statement in the form of this package's constants, and the product whose default tables it
// names, if any.
func Normalize(sql string) (normalized, product string) {
	switch {
	case strings.Contains(sql, vaultTables), strings.Contains(sql, cockroachKeys), strings.Contains(sql, cockroachLocks):
		product = Vault
	case strings.Contains(sql, openBaoTables):
		product = OpenBao
	}
	sql = strings.ReplaceAll(sql, vaultTables, openBaoTables)
	return strings.Join(strings.Fields(sql), " "), product
}

// IsVaultOnPostgreSQL reports whether a statement, as it has arrived, comes from Vault's storage "postgresql".
func IsVaultOnPostgreSQL(sql string) bool { return strings.Contains(sql, vaultTables) }

// NamesColumns reports whether a normalized statement uses the columns of a host's storage, in whatever table.
func NamesColumns(sql string) bool {
	columns := []string{"parent_path", "path = $1", "path STRING", "ha_key"}
	return slices.ContainsFunc(columns, func(column string) bool { return strings.Contains(sql, column) })
}

var (
	readingStart = regexp.MustCompile(`(?i)^\(* ?(SELECT|SHOW|WITH|VALUES|TABLE)\b`)
	// writingPart also matches a row lock, and a second statement.
	writingPart = regexp.MustCompile(`(?i)\b(INSERT|UPDATE|DELETE|MERGE|INTO|SHARE)\b|;.`)
)

// OnlyReads reports whether a normalized statement is a query that changes no table.
func OnlyReads(sql string) bool {
	return readingStart.MatchString(sql) && !writingPart.MatchString(sql)
}

// For returns one of the constants with the default tables of a product.
func For(product, sql string) string {
	if product == Vault {
		return strings.ReplaceAll(sql, openBaoTables, vaultTables)
	}
	return sql
}
