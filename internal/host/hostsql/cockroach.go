package hostsql

// Vault's storage "cockroachdb" has the same driver and the same lock as its storage "postgresql", but passes no context
// to the driver. So it waits for the answer to each statement, as with Raft storage.

const (
	cockroachKeys  = `vault_kv_store`
	cockroachLocks = `vault_ha_locks`
)

// Vault sends these when it starts.
const (
	// CockroachCreateKeys is the first statement of the process.
	CockroachCreateKeys = `CREATE TABLE IF NOT EXISTS ` + cockroachKeys + ` (path STRING, value BYTES, PRIMARY KEY (path))`
	// CockroachCreateLocks follows with ha_enabled.
	CockroachCreateLocks = `CREATE TABLE IF NOT EXISTS ` + cockroachLocks + `(ha_key TEXT NOT NULL,` +
		` ha_identity TEXT NOT NULL, ha_value TEXT, valid_until TIMESTAMP WITH TIME ZONE NOT NULL,` +
		` CONSTRAINT ha_key PRIMARY KEY (ha_key) );`
)

// A path is a whole key here.
const (
	// CockroachPut takes the path and the value.
	CockroachPut = `INSERT INTO ` + cockroachKeys + ` VALUES($1, $2)` +
		` ON CONFLICT (path) DO UPDATE SET (path, value) = ($1, $2)`
	// CockroachGet and CockroachDelete take the path.
	CockroachGet    = `SELECT value FROM ` + cockroachKeys + ` WHERE path = $1`
	CockroachDelete = `DELETE FROM ` + cockroachKeys + ` WHERE path = $1`
	// CockroachList takes a prefix with a percent sign after it. Vault cuts each path off after the next slash.
	CockroachList = `SELECT path FROM ` + cockroachKeys + ` WHERE path LIKE $1`
)

const (
	// CockroachAcquireOrRenew takes the parameters of AcquireOrRenew, but the TTL is text, such as "15 seconds".
	CockroachAcquireOrRenew = `INSERT INTO ` + cockroachLocks + ` as t ` + lockColumns + ` VALUES ($1, $2, $3, NOW() + $4)` +
		` ON CONFLICT (ha_key) DO UPDATE SET ` + lockColumns + ` = ($1, $2, $3, NOW() + $4)` +
		` WHERE (t.valid_until < NOW() AND t.ha_key = $2) OR (t.ha_identity = $1 AND t.ha_key = $2)`
	// CockroachLockValue and CockroachUnlock take only the key of a lock.
	CockroachLockValue = `SELECT ha_value FROM ` + cockroachLocks + ` WHERE NOW() <= valid_until AND ha_key = $1`
	CockroachUnlock    = `DELETE FROM ` + cockroachLocks + ` WHERE ha_key = $1`
)
