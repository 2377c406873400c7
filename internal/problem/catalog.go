package problem

import "github.com/chord-plugin/chord-plugin/backend/ringadmin"

// A problem triggers an alert, so it must be something that no operator would leave as it is. Whatever an operator may
// have chosen, such as running in only two zones, is a warning.
const (
	problem = ringadmin.SeverityProblem
	warning = ringadmin.SeverityWarning
)

// Catalog lists all kinds, in the order of this file.
var Catalog []*Kind

func define(name, severity, runbook, meaning, remedy string) *Kind {
	k := &Kind{Name: name, Severity: severity, Meaning: meaning, Remedy: remedy, Runbook: runbook}
	Catalog = append(Catalog, k)
	return k
}

// The ring and its members.
var (
	QuorumLost = define("quorum_lost", problem, "recovery.md#recover-a-lost-quorum",
		"Too few members answer this node, so some or all keys are unavailable.",
		"Restart the members that are down, unless they were in memory, or repair the network. Waiting loses no data.")
	MembersDown = define("members_down", problem, "operations.md#add-or-replace-a-machine",
		"Neither gossip nor requests reach some members.",
		"Restart them, or replace them. If they are running, check the network.")
	MemoryMembersDown = define("memory_members_down", problem, "operations.md#add-or-replace-a-machine",
		"In-memory members are down, and their copies are lost.", "Start them again. They join as new members.")
	MemberStalled = define("member_stalled", problem, "recovery.md#an-unhealthy-member",
		"A member's disk does not respond.", "Check the disk. If it has failed, start the member on a new one.")
	MemberRejoining = define("member_rejoining", problem, "recovery.md#an-unhealthy-member",
		"A member has restarted, and its peers have not admitted it yet.", "If this lasts, read its log.")
	MemberSlow = define("member_slow", problem, "recovery.md#an-unhealthy-member",
		"A member's disk or link is much slower than its distance explains.", "Check its disk, network and load.")
	RingShrunk = define("ring_shrunk", problem, "operations.md#retire-a-machine",
		"The ring has lost so many members that it tolerates no failure.",
		"Add members until there are three, or set intended_members.")
	RestoreUnfinished = define("restore_unfinished", problem, "undo.md#if-a-restore-fails",
		"A restore has halted the ring.", "Wait for it. If it has failed, run it again.")
	StandbyBehind = define("standby_behind", problem, "standby.md#watch-the-standby-ring",
		"A standby ring holds data that is over 30 minutes old, or its update has taken over a minute.",
		"Check the log of the follower, and the increments of the other ring.")
	ForcedRemovalUnfinished = define("forced_removal_unfinished", problem, "recovery.md#recover-a-lost-quorum",
		"The ring serves no keys until the survivors of a forced removal have copied them.",
		"Keep the survivors running. If one cannot finish, stop it and remove it by force too.")
	VersionTooOld = define("version_too_old", problem, "upgrade.md#upgrade-from-a-release-before-070",
		"A node is refused, because it runs a release before 0.7.0, or works below ring level 5.",
		"Stop all nodes of that release, and then start them with the new version.")
	RingLevelHeld = define("ring_level_held", warning, "upgrade.md#levels",
		"max_ring_level keeps the ring from a higher level.",
		"Remove the setting once you no longer need to roll back.")
	RingLevelPassed = define("ring_level_passed", warning, "upgrade.md#levels",
		"The ring's level is already above max_ring_level.", "Remove the setting.")
	FencesNearLimit = define("fences_near_limit", warning, "operations.md#drop-a-fence",
		"Three quarters of the ring's 1,024 fences are in use. At the limit, a lock that has none cannot be fenced.",
		"Drop the fences of locks that are no longer used.")
)

// The network.
var (
	UDPBlocked = define("udp_blocked", problem, "plan.md#network-and-clocks",
		"Members answer on the mesh, but not to gossip over UDP.",
		"Open the gossip port for UDP as well as TCP, in both directions.")
	MemberUnreachable = define("member_unreachable", problem, "recovery.md#an-unhealthy-member",
		"A member answers gossip, but not requests.",
		"Check the firewall for the mesh port, the MTU, the load and the certificates.")
	MemberRelayed = define("member_relayed", problem, "recovery.md#an-unhealthy-member",
		"A member is running, but this node has no direct link to it.",
		"Check both ports between the two machines, and that they have the same secret or gossip_key.")
	GossipKeyMismatch = define("gossip_key_mismatch", problem, "access.md#rotate-the-gossip-key",
		"This node has another secret or gossip key than the nodes of its ring.", "Configure the same secret or gossip_key on all nodes.")
	GossipKeyUnknown = define("gossip_key_unknown", problem, "",
		"This node reaches no member, and a node at the address of a seed or a member has another secret or gossip key.",
		"Find the address in the log. If that node is in this ring, correct secret or gossip_key. Otherwise, start the members that are down.")
	ForeignRing = define("foreign_ring", problem, "plan.md#keep-rings-apart",
		"A node of another ring has been in contact within the last five minutes.",
		"Correct the seeds of both nodes.")
	DNSFailing = define("dns_failing", warning, "settings.md",
		"Host names in the settings do not resolve.", "Check DNS. The node uses the last known addresses meanwhile.")
	ListenerClosed = define("listener_closed", warning, "",
		"The metrics port, or the socket in the data directory, cannot be opened.",
		"Free the address, or correct the setting. The node keeps trying.")
	HTTPStopped = define("http_stopped", warning, "",
		"The HTTP API of a plugin or an embedded node has stopped.", "Restart the host.")
)

// Disks and data.
var (
	DiskLow = define("disk_low", problem, "recovery.md#when-the-disk-is-full",
		"This member's disk, or the memory that stands for it, is more than 85% full, or has little space left.", "Free some space or enlarge the disk.")
	DiskFull = define("disk_full", problem, "recovery.md#when-the-disk-is-full",
		"This member's disk or memory is so full that it stores no new data.",
		"Free some space or enlarge the disk. Deletes still work.")
	MemberDiskFull = define("member_disk_full", problem, "recovery.md#when-the-disk-is-full",
		"Another member's disk or memory is so full that it stores no new data.",
		"Free some space on that disk, or enlarge it.")
	MemberDamaged = define("member_damaged", problem, "recovery.md#a-table-is-damaged",
		"A member has damaged data, which it refills from the other owners.",
		"Keep the other members running, and check its disk.")
	DamageUnrepaired = define("damage_unrepaired", problem, "recovery.md#a-table-is-damaged",
		"This member cannot refill its damaged data.", "Start or upgrade the members that it needs.")
	StoreSetAside = define("store_set_aside", problem, "recovery.md#a-members-store-is-damaged",
		"This member has set a damaged store aside, and started over.",
		"Check the disk, run chord-plugin verify, and then chord-plugin discard.")
	CopiesDropped = define("copies_dropped", problem, "recovery.md#recover-a-lost-quorum",
		"A forced removal has dropped damaged copies at this member.",
		"Check the keys that status names. The next ring change or restart ends the report.")
)

// Clocks.
var (
	ClockWrong = define("clock_wrong", problem, "recovery.md#clock-skew",
		"This machine's clock is wrong.", "Synchronize it.")
	MemberClockWrong = define("member_clock_wrong", problem, "recovery.md#clock-skew",
		"A member's clock differs from this node's.", "Synchronize the clocks.")
)

// Zones.
var (
	ZoneDown = define("zone_down", problem, "recovery.md#recover-from-a-lost-zone",
		"All members of a zone are down.", "Postpone restarts and upgrades in the other zones until it is back.")
	ZoneMismatch = define("zone_mismatch", problem, "operations.md#zones",
		"A member's zone setting differs from its zone in the ring.",
		"Wait until the ring has moved it, or correct the setting.")
	ZoneMissing = define("zone_missing", problem, "operations.md#zones",
		"This member cannot join, because its zone setting does not fit the ring.", "Set zone, and restart it.")
	ChangeUnconfirmed = define("change_unconfirmed", problem, "operations.md#zones",
		"A ring change would leave fewer copies of each key, and waits for confirmation.",
		"Add a member in another zone, or confirm the change.")
	ZonesNotAdopted = define("zones_not_adopted", warning, "operations.md#zones",
		"Members have a zone setting, but the ring does not place keys by zone yet.",
		"Set zone on every member. chord-plugin zones shows what is missing.")
	ZoneLayoutWeak = define("zone_layout_weak", warning, "operations.md#zones",
		"The zones do not let the ring survive the loss of one, or allow fewer copies than replicas.",
		"Add members where the message says.")
	ZoneUnset = define("zone_unset", warning, "operations.md#zones",
		"Members of a ring with zones run without a zone setting.", "Set zone before their next restart.")
)

// Settings and certificates.
var (
	ConfigInvalid = define("config_invalid", problem, "operations.md#change-settings",
		"The last reload found the configuration invalid, so the agent could not start again.",
		"Correct it, and send SIGHUP.")
	CertificateWrongHost = define("certificate_wrong_host", problem, "access.md#certificates",
		"The certificate for the mesh is not valid for this member's address, so no node can connect to it.",
		"Install this member's own certificate, or issue one for its address.")
	CertificateReloadFailed = define("certificate_reload_failed", problem, "access.md#certificates",
		"The TLS files have been replaced with invalid ones, so renewals and revocations have no effect.",
		"Correct the file that the message names.")
	CertificateExpired = define("certificate_expired", problem, "access.md#certificates",
		"A certificate has expired, so new connections fail.", "Renew it.")
	CertificateExpiring = define("certificate_expiring", problem, "access.md#certificates",
		"A certificate expires within a week, or within the last eighth of a short lifetime.", "Renew it now.")
	CertificateRenewalDue = define("certificate_renewal_due", warning, "access.md#certificates",
		"A certificate expires within two weeks, or within the last quarter of a short lifetime.", "Renew it.")
	RevocationsMissing = define("revocations_missing", warning, "access.md#certificates",
		"The CA file lacks revocations that it had before.",
		"Revoke those certificates again, and distribute the file.")
	RotationUnfinished = define("rotation_unfinished", warning, "access.md#rotate-the-secret",
		"The node accepts more than one secret or gossip key, or both a secret and certificates.",
		"Complete the rounds of the rotation on all nodes.")
)

// Backups and logs.
var (
	RestartDue = define("restart_due", warning, "operations.md#restart-the-agents",
		"The agent has reloaded a configuration, or found a bucket.env, with changes that apply only from its next start.",
		"Restart the agents one at a time.")
	SnapshotOverdue = define("snapshot_overdue", problem, "backups.md",
		"A schedule has saved no snapshot for two intervals.",
		"Correct the error in the message. If a schedule is gone for good, run chord-plugin snapshot forget.")
	SnapshotFailing = define("snapshot_failing", warning, "backups.md",
		"A node or a command cannot save snapshots, but none is overdue yet.", "Correct the error in the message.")
	SnapshotSettingsDiffer = define("snapshot_settings_differ", warning, "backups.md#choose-how-far-back-you-can-go",
		"The nodes differ in snapshot_keep, snapshot_keep_days or snapshot_recipients. The ring meets the settings of all.",
		"Give all nodes the same values, and restart them one at a time. If one is gone for good, run chord-plugin snapshot forget.")
	IncrementOverdue = define("increment_overdue", problem, "backups.md#save-increments",
		"No increment has been saved for four intervals and a minute.",
		"Correct the error in the message. Increments resume by themselves, after a snapshot if they need one.")
	IncrementFailing = define("increment_failing", warning, "backups.md#save-increments",
		"Increments fail or wait for a snapshot, but none is overdue yet.", "Correct the error in the message, if it lasts.")
	RingReplaced = define("ring_replaced", problem, "standby.md#when-the-lost-region-returns",
		"Another ring has taken over. This ring serves no keys, and saves nothing.",
		"Make it the standby ring of that one. To serve from it again instead, run chord-plugin snapshot forget -promotion.")
	SnapshotsLocal = define("snapshots_local", warning, "backups.md",
		"snapshot_dir is on the file system of data_dir, and neither a bucket nor a command gets snapshots.",
		"Copy the files off the machines regularly, or set snapshot_dir to a bucket.")
	AuditLogFailing = define("audit_log_failing", problem, "access.md#the-audit-log",
		"The audit log is blocked, cannot be opened, or is losing entries.",
		"Check audit_log, its volume, and the program that reads it.")
	AuditEntriesLost = define("audit_entries_lost", problem, "access.md#the-audit-log",
		"The audit log works again, but has recently lost entries.", `Search it for "entries lost" to find the gaps.`)
	LogFailing = define("log_failing", warning, "",
		"The log is blocked, or is losing lines.", "Check the program that reads the node's standard error.")
	LogLinesLost = define("log_lines_lost", warning, "",
		"The log works again, but has recently lost lines.",
		"Check the program that reads the node's standard error.")
)

// Vault and OpenBao.
var (
	MigrationRefused = define("migration_refused", problem, "migration.md#repeat-or-finish-a-migration",
		"operator migrate was refused, because the ring already has the keys of a server.",
		"If they are left from an earlier migration, delete them, and migrate again.")
	MigrationUnfinished = define("migration_unfinished", problem, "migration.md#repeat-or-finish-a-migration",
		"An import or operator migrate has not finished copying keys into the ring, so no server can start.",
		"Run an interrupted import again. Finish operator migrate with -start, or delete the keys and repeat it.")
	MigrationSourceLocked = define("migration_source_locked", problem, "hosts/socket.md#errors",
		"operator migrate has locked the keys to copy them out of the ring, so no server can start.",
		"If it is not running, run it with -reset.")
	ServerWithoutHA = define("server_without_ha", problem, "hosts/socket.md#errors",
		"The server on postgres_socket runs without the lock.",
		`Set ha_enabled = "true" in its storage stanza, and restart it.`)
	ServerUnknownStatement = define("server_unknown_statement", problem, "hosts/socket.md#errors",
		"The server on postgres_socket has sent a statement that the agent does not know.",
		"Remove table and ha_table from its storage stanza, or upgrade the agent.")
	ServerUnknownQuery = define("server_unknown_query", warning, "hosts/socket.md#errors",
		"The server on postgres_socket has sent a query that the agent does not know. It keeps its role.",
		"Upgrade the agent if the server is newer.")
	ServerOldStanza = define("server_old_stanza", warning, "hosts/socket.md#change-vaults-stanza",
		`Vault uses storage "postgresql", on which a client that times out can cause a failover.`,
		`Change the storage type to "cockroachdb", one server at a time.`)
	ServerPluginTransactions = define("server_plugin_transactions", warning, "hosts/socket.md#openbaos-external-plugins",
		"OpenBao drops the transactions of an external plugin, whose requests then fail.",
		"Upgrade OpenBao to 2.7.2 or newer.")
	ServerStandbyReads = define("server_standby_reads", warning, "hosts/socket.md#reads-at-standby-servers",
		"The agent of a standby server cannot read through the active server's agent, so the server forwards all requests.",
		"Upgrade that agent, or repair the network between the two.")
	ServerSealsNamespaces = define("server_seals_namespaces", warning, "hosts/socket.md#reads-at-standby-servers",
		"A standby server serves no reads, so a failover to it would seal the namespaces that have their own seal.",
		"Upgrade OpenBao to 2.7 or newer, and remove disable_standby_reads from its configuration.")
	ServerAbsent = define("server_absent", problem, "",
		"No server is connected to postgres_socket, although its cluster has an active one.",
		"Start the server on this machine, and check that its storage stanza names the socket. If it has none, remove the postgres settings.")
	ServerNotReady = define("server_not_ready", problem, "operations.md#monitor-the-ring",
		"The server on postgres_socket does not ask for the lock, so it could not take over.",
		"If it is sealed, unseal it, or restart it for auto-unseal. After a step-down or a restart of its agent, wait 10 s.")
	NoServer = define("no_server", problem, "",
		"The ring has a cluster's data, but no server is active.",
		"Start and unseal the servers. If they are running, check that their storage stanzas name the socket.")
	ServerIdleConnections = define("server_idle_connections", warning, "",
		"The server on postgres_socket keeps idle connections that its driver does not check.",
		"Remove max_idle_connections from its storage stanza, and restart it.")
	MirrorDropped = define("mirror_dropped", warning, "hosts/socket.md#the-mirror",
		"The agent has dropped its mirror, so each read asks the ring.",
		"Free some space in postgres_mirror_dir, or raise postgres_mirror_memory.")
	MirrorUnsupported = define("mirror_unsupported", warning, "hosts/socket.md#the-mirror",
		"The ring has no change feed, so the agent has no mirror.", "Keep the ring to 100 members.")
)

// Kubernetes.
var (
	StatefulSetUnreadable = define("statefulset_unreadable", problem, "kubernetes.md",
		"The pod cannot read its StatefulSet or its volumes.",
		"Check the API server and the pod's Role. Do not scale down meanwhile.")
	LeftoverVolumes = define("leftover_volumes", problem, "kubernetes.md#recovery",
		"The pod does not bootstrap a ring, because volumes beyond the replicas may hold an earlier one.",
		"Return to the earlier number of replicas, or delete those volumes.")
	ScaleDownUnfinished = define("scale_down_unfinished", problem, "kubernetes.md#recovery",
		"Members were scaled away before they had left, and their removal fails.",
		"If the ring has no quorum, scale up again.")
	RivalRing = define("rival_ring", problem, "kubernetes.md#readiness",
		"The pod is not ready, because other pods are in an earlier ring.",
		"Save a snapshot if you need this ring's keys, and then delete its volumes and pods.")
)
