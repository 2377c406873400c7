package server

import (
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/catalog"
)

// A route declares one endpoint. The gate (gate.go) enforces the declaration, so a handler neither checks
// the declared permission nor writes to the audit log.
type route struct {
	// pattern is "METHOD /path". A final "*" stands for a name, which is never normalized. A final "?param"
	// restricts the route to requests with that query parameter; the first match wins.
	pattern  string
	requires requirement
	audit    auditRule
	lane     lane
	// serve returns the handler for the name that ends the path.
	serve func(h *Handler, name string) handlerFunc
}

// routeTable lists everything that an agent serves over HTTP.
func routeTable() []route {
	const (
		txns     = backend.CanTransact
		sessions = backend.CanKeepSessions
	)
	var (
		readAgent    = onThisNode(acl.Read, acl.Agent)
		readACL      = global(acl.Read, acl.ACL)
		writeACL     = global(acl.Write, acl.ACL)
		operate      = global(acl.Write, acl.Operator)
		anyKey       = onAny(acl.Read, acl.Key)
		writeAnyKey  = onAny(acl.Write, acl.Key)
		seeSessions  = filtered(acl.Session)
		seeNodes     = filtered(acl.Node)
		changeCheck  = either(onAny(acl.Write, acl.Service), onThisNode(acl.Write, acl.Node))
		writeService = onAny(acl.Write, acl.Service)
		writeSession = onAny(acl.Write, acl.Session)
	)
	return []route{
		// Keys.
		{"GET /v1/kv/*?keys", filteredKeys(pathName), unlogged, keyQueryLane, (*Handler).kvGet},
		{"GET /v1/kv/*?recurse", filteredKeys(pathName), unlogged, keyQueryLane, (*Handler).kvGet},
		{"GET /v1/kv/*", onKey(acl.Read, pathName), unlogged, keyQueryLane, (*Handler).kvGet},
		{"PUT /v1/kv/*?acquire", onKey(acl.Write, pathName), logKey("txn lock", pathName).with("fence_key"), dataLane, (*Handler).kvPut},
		{"PUT /v1/kv/*?release", onKey(acl.Write, pathName), logKey("txn unlock", pathName).with("fence_key"), dataLane, (*Handler).kvPut},
		{"PUT /v1/kv/*", onKey(acl.Write, pathName), logKey("put", pathName).with("cas", "expires_after", "fence_key"), dataLane, (*Handler).kvPut},
		{"DELETE /v1/kv/*?recurse", onTree(acl.Write, pathName), logKey("txn delete-tree", pathName).with("fence_key"), dataLane, (*Handler).kvDelete},
		{"DELETE /v1/kv/*", onKey(acl.Write, pathName), logKey("delete", pathName).with("cas", "fence_key"), dataLane, (*Handler).kvDelete},
		{"GET /v1/chord/list", filteredKeys(param("prefix")), unlogged, dataLane, plain((*Handler).list)},
		{"GET /v1/chord/watch", watchedKeys, unlogged, watchLane, plain((*Handler).watch)},
		{"GET /v1/chord/changes", someKeys(param("prefix")), unlogged, changesLane, plain((*Handler).changes)},
		{"POST /v1/chord/pop/*", onKey(acl.Write, pathName), logKey("pop", pathName), dataLane, (*Handler).pop},
		{"POST /v1/chord/popitem", onTree(acl.Write, allKeys), logKey("pop", allKeys), dataLane, plain((*Handler).popItem)},
		{"POST /v1/chord/fence", onKey(acl.Write, param("fence_key")), logKey("fence", param("fence_key")).with("fence_token"), dataLane, capable(backend.CanFence, (*Handler).fence)},
		{"GET /v1/chord/fences", either(global(acl.Read, acl.Operator), writeAnyKey), unlogged, dataLane, plain((*Handler).listFences)},
		// Whoever may raise a fence may drop it. The response reveals whether the lock is held, so even an operator must be able to read its key.
		{"DELETE /v1/chord/fences/*", either(allOf(operate, onKey(acl.Read, pathName)), onKey(acl.Write, pathName)), logKey("fence drop", pathName), dataLane, (*Handler).dropFence},
		{"GET /v1/chord/limits", public, unlogged, dataLane, plain((*Handler).showLimits)},

		// Transactions. Each operation needs the permission that verbTable names.
		{"PUT /v1/txn", anyKey, logTxn, dataLane, capable(txns, (*Handler).txn)},
		{"POST /v1/chord/txn", anyKey, logTxn, dataLane, capable(txns, (*Handler).nativeTxn)},
		{"POST /v1/chord/tx/begin", anyKey, logRefusals, dataLane, capable(txns, (*Handler).beginTx)},
		{"POST /v1/chord/tx/get", onKey(acl.Read, param("key")), unlogged, txReadLane, inTx(false, (*Handler).txGet)},
		{"POST /v1/chord/tx/list", allOf(anyKey, filteredKeys(param("prefix"))), unlogged, txReadLane, inTx(false, (*Handler).txList)},
		{"POST /v1/chord/tx/put", onKey(acl.Write, param("key")), logRefusedKey("tx put", param("key")), dataLane, inTx(false, (*Handler).txPut)},
		{"POST /v1/chord/tx/delete", onKey(acl.Write, param("key")), logRefusedKey("tx delete", param("key")), dataLane, inTx(false, (*Handler).txDelete)},
		{"POST /v1/chord/tx/commit", anyKey, logOperations, dataLane, inTx(true, (*Handler).txCommit)},
		{"POST /v1/chord/tx/rollback", anyKey, unlogged, dataLane, inTx(true, (*Handler).txRollback)},

		// Sessions. The handler then checks the node that the stored session belongs to.
		{"PUT /v1/session/create", writeSession, logID, dataLane, capable(sessions, (*Handler).createSession)},
		{"PUT /v1/session/renew/*", writeSession, logRefusals, renewalLane, (*Handler).renewSession},
		{"PUT /v1/session/destroy/*", writeSession, logID, dataLane, (*Handler).destroySession},
		{"GET /v1/session/info/*", seeSessions, unlogged, queryLane, (*Handler).sessionInfo},
		{"GET /v1/session/node/*", seeSessions, unlogged, queryLane, (*Handler).nodeSessions},
		{"GET /v1/session/list", seeSessions, unlogged, queryLane, capable(sessions, (*Handler).listSessions)},
		{"GET /v1/chord/locks/*", onAny(acl.Read, acl.Session), unlogged, dataLane, (*Handler).locks},

		// Services and checks. The handler then checks the new service and the one it replaces.
		{"PUT /v1/agent/service/register", writeService, logPath, dataLane, plain((*Handler).registerService)},
		{"PUT /v1/agent/service/deregister/*", writeService, logPath, dataLane, withID((*Handler).deregisterService)},
		{"PUT /v1/agent/check/register", changeCheck, logPath, dataLane, plain((*Handler).registerCheck)},
		{"PUT /v1/agent/check/deregister/*", changeCheck, logPath, dataLane, withID((*Handler).deregisterCheck)},
		{"PUT /v1/agent/check/update/*", changeCheck, logRefusals, renewalLane, withID((*Handler).updateCheck)},
		{"PUT /v1/agent/check/pass/*", changeCheck, logRefusals, renewalLane, withID(setCheckStatus(catalog.Passing))},
		{"PUT /v1/agent/check/warn/*", changeCheck, logRefusals, dataLane, withID(setCheckStatus(catalog.Warning))},
		{"PUT /v1/agent/check/fail/*", changeCheck, logRefusals, dataLane, withID(setCheckStatus(catalog.Critical))},
		{"GET /v1/agent/services", filtered(acl.Service), unlogged, operatorLane, plain((*Handler).agentServices)},
		{"GET /v1/agent/checks", filtered(acl.Service, acl.Node), unlogged, operatorLane, plain((*Handler).agentChecks)},
		{"GET /v1/catalog/datacenters", public, unlogged, dataLane, plain((*Handler).datacenters)},
		{"GET /v1/catalog/nodes", seeNodes, unlogged, queryLane, wholeCatalog(catalog.Catalog.Nodes)},
		{"GET /v1/catalog/services", filtered(acl.Service), unlogged, queryLane, (*Handler).serviceNames},
		{"GET /v1/catalog/node/*", seeNodes, unlogged, queryLane, namedCatalog(catalog.Catalog.Node)},
		{"GET /v1/catalog/service/*", seeNodes, unlogged, queryLane, namedCatalog(catalog.Catalog.Service)},
		{"GET /v1/health/node/*", seeNodes, unlogged, queryLane, namedCatalog(catalog.Catalog.NodeHealth)},
		{"GET /v1/health/service/*", seeNodes, unlogged, queryLane, namedCatalog(catalog.Catalog.ServiceHealth)},
		{"GET /v1/health/state/*", seeNodes, unlogged, queryLane, namedCatalog(catalog.Catalog.ChecksInState)},

		// Tokens and policies.
		{"PUT /v1/acl/bootstrap", firstToken, logID, dataLane, aclPlain((*Handler).bootstrap)},
		{"GET /v1/acl/token/self", knownToken, unlogged, dataLane, (*Handler).ownToken},
		{"GET /v1/acl/token/self/*", knownToken, unlogged, dataLane, (*Handler).ownToken},
		{"GET /v1/acl/tokens", readACL, unlogged, dataLane, aclPlain((*Handler).tokens)},
		{"GET /v1/acl/token/*", readACL, unlogged, dataLane, aclNamed((*Handler).readToken)},
		{"PUT /v1/acl/token/*", writeACL, logID, dataLane, aclNamed((*Handler).putToken)},
		{"DELETE /v1/acl/token/*", writeACL, logID, dataLane, aclNamed((*Handler).deleteToken)},
		{"GET /v1/acl/policies", readACL, unlogged, dataLane, aclPlain((*Handler).policies)},
		{"GET /v1/acl/policy/name/*", readACL, unlogged, dataLane, aclNamed((*Handler).readPolicy)},
		{"GET /v1/acl/policy/*", readACL, unlogged, dataLane, aclNamed((*Handler).readPolicyByID)},
		{"PUT /v1/acl/policy/*", writeACL, logID, dataLane, aclNamed((*Handler).putPolicy)},
		{"DELETE /v1/acl/policy/*", writeACL, logID, dataLane, aclNamed((*Handler).deletePolicy)},
		{"GET /v1/acl/roles", readACL, unlogged, dataLane, aclPlain((*Handler).roles)},
		{"GET /v1/acl/role/name/*", readACL, unlogged, dataLane, aclNamed((*Handler).readRole)},
		{"GET /v1/acl/role/*", readACL, unlogged, dataLane, aclNamed((*Handler).readRole)},
		{"PUT /v1/acl/role/*", writeACL, logID, dataLane, aclNamed((*Handler).putRole)},
		{"DELETE /v1/acl/role/*", writeACL, logID, dataLane, aclNamed((*Handler).deleteRole)},
		{"PUT /v1/agent/token/*", onThisNode(acl.Write, acl.Agent), logID, dataLane, noAgentTokens},
		{"GET /v1/acl/auth-methods", readACL, unlogged, dataLane, noAuthMethods},
		{"GET /v1/acl/auth-method/*", readACL, unlogged, dataLane, noAuthMethods},
		{"PUT /v1/acl/auth-method/*", writeACL, logID, dataLane, noAuthMethods},
		{"DELETE /v1/acl/auth-method/*", writeACL, logID, dataLane, noAuthMethods},
		{"GET /v1/acl/binding-rules", readACL, unlogged, dataLane, noBindingRules},
		{"GET /v1/acl/binding-rule/*", readACL, unlogged, dataLane, noBindingRules},
		{"PUT /v1/acl/binding-rule/*", writeACL, logID, dataLane, noBindingRules},
		{"DELETE /v1/acl/binding-rule/*", writeACL, logID, dataLane, noBindingRules},
		{"GET /v1/acl/templated-policies", readACL, unlogged, dataLane, noTemplates},
		{"GET /v1/acl/templated-policy/*", readACL, unlogged, dataLane, noTemplates},
		{"POST /v1/acl/templated-policy/*", readACL, logRefusals, dataLane, noTemplates},
		// A caller that logs in has no token yet.
		{"POST /v1/acl/login", public, unlogged, dataLane, noAuthMethods},
		{"POST /v1/acl/logout", public, unlogged, dataLane, noAuthMethods},
		{"POST /v1/acl/oidc/*", public, unlogged, dataLane, noAuthMethods},

		// The agent and the ring.
		{"GET /v1/health", public, unlogged, statusLane, plain((*Handler).health)},
		{"GET /v1/status/leader", public, unlogged, operatorLane, plain((*Handler).leader)},
		{"GET /v1/status/peers", public, unlogged, operatorLane, plain((*Handler).peers)},
		{"GET /v1/agent/version", public, unlogged, operatorLane, plain((*Handler).agentVersion)},
		{"GET /v1/agent/self", readAgent, unlogged, statusLane, plain((*Handler).self)},
		{"GET /v1/agent/host", readAgent, unlogged, statusLane, plain((*Handler).agentHost)},
		{"GET /v1/agent/metrics", readAgent, unlogged, statusLane, plain((*Handler).metrics)},
		{"GET /v1/agent/recent", readAgent, unlogged, statusLane, plain((*Handler).recent)},
		{"GET /v1/agent/members", seeNodes, unlogged, statusLane, plain((*Handler).members)},
		{"GET /v1/ring", readAgent, unlogged, statusLane, plain((*Handler).ring)},
		{"GET /v1/ring/status", readAgent, unlogged, statusLane, plain((*Handler).statuses)},
		{"GET /v1/ring/locate/*", onKey(acl.Read, pathName), unlogged, operatorLane, (*Handler).locate},
		{"PUT /v1/agent/leave", onThisNode(acl.Write, acl.Agent), logPath, leaveLane, plain((*Handler).leave)},
		{"PUT /v1/agent/force-leave/*", operate, logPath, operatorLane, (*Handler).forceLeave},
		{"POST /v1/agent/compact", operate, logPath, operatorLane, plain((*Handler).compact)},
		{"POST /v1/ring/remove", operate, logPath, operatorLane, plain((*Handler).remove)},
		{"GET /v1/ring/zones", readAgent, unlogged, statusLane, plain((*Handler).zones)},
		{"POST /v1/ring/zones/confirm", operate, logPath, operatorLane, plain((*Handler).confirmZones)},
		// The cursor and the problems of a verification name keys, sessions and token records.
		{"POST /v1/ring/verify", allOf(global(acl.Read, acl.Operator), onTree(acl.Read, allKeys), onEvery(acl.Read, acl.Session), readACL), logRefusals, operatorLane, plain((*Handler).verify)},
		{"GET /debug/pprof/*", operate, logPath, operatorLane, (*Handler).profile},

		// Snapshots. A whole snapshot contains the tokens.
		{"GET /v1/snapshot?prefix", onTree(acl.Read, param("prefix")), logKey("export", param("prefix")).with("all"), streamLane, withStream((*Handler).takeSnapshot)},
		{"GET /v1/snapshot", allOf(writeACL, onTree(acl.Read, allKeys)), logPath.with("all"), streamLane, withStream((*Handler).takeSnapshot)},
		{"PUT /v1/snapshot", allOf(writeACL, operate), logPath.with("abandon", "ignore-space", "keys-only", "replace", "take-over", "tokens"), streamLane, withStream((*Handler).restoreSnapshot)},
		{"PUT /v1/snapshot/schedule", writeACL, logPath, operatorLane, plain((*Handler).reportSchedule)},
		{"DELETE /v1/snapshot/schedule", writeACL, logPath, operatorLane, plain((*Handler).forgetSchedule)},
		{"GET /v1/snapshot/schedule/state", writeACL, unlogged, operatorLane, plain((*Handler).scheduleState)},
		{"PUT /v1/snapshot/schedule/state", writeACL, logPath, operatorLane, plain((*Handler).swapScheduleState)},

		// The web UI asks the gate before it reads a form. It then does its work through the
		// routes above, which check the particular key, session or member and log the change.
		{"GET /ui/", readAgent, unlogged, pageLane, nil},
		{"GET /ui/now", readAgent, unlogged, pageLane, nil},
		{"GET /ui/keys", either(readAgent, anyKey), unlogged, pageLane, nil},
		{"GET /ui/value", onKey(acl.Read, param("key")), unlogged, pageLane, nil},
		{"GET /ui/sessions", either(readAgent, either(anyKey, onAny(acl.Read, acl.Session))), unlogged, pageLane, nil},
		{"GET /ui/members", readAgent, unlogged, pageLane, nil},
		{"GET /ui/backups", readAgent, unlogged, pageLane, nil},
		{"GET /ui/tokens", readACL, unlogged, pageLane, nil},
		{"GET /ui/policies", readACL, unlogged, pageLane, nil},
		{"POST /ui/keys", writeAnyKey, logRefusals, pageLane, nil},
		{"POST /ui/sessions", writeSession, logRefusals, pageLane, nil},
		{"POST /ui/members", allOf(readAgent, operate), logRefusals, pageLane, nil},
		{"POST /ui/tokens", writeACL, logRefusals, pageLane, nil},
		{"POST /ui/policies", writeACL, logRefusals, pageLane, nil},
		{"POST /ui/login", public, unlogged, pageLane, nil},
		{"POST /ui/logout", public, unlogged, pageLane, nil},
		{"POST /ui/theme", public, unlogged, pageLane, nil},
	}
}

// A verbRule declares the access that an operation of a one-shot transaction needs. Operations that need
// write access get an entry in the audit log.
type verbRule struct {
	level acl.Level
	// tree means that the key is a prefix. Deleting a tree requires write access to all of it. Reading a
	// tree is filtered like a listing.
	tree bool
}

// verbTable lists the verbs of transactions. aclBackend rejects a verb that is missing here.
var verbTable = map[backend.Verb]verbRule{
	backend.VerbGet:            {level: acl.Read},
	backend.VerbGetOrEmpty:     {level: acl.Read},
	backend.VerbGetTree:        {level: acl.Read, tree: true},
	backend.VerbCheckIndex:     {level: acl.Read},
	backend.VerbCheckNotExists: {level: acl.Read},
	backend.VerbCheckSession:   {level: acl.Read},
	backend.VerbSet:            {level: acl.Write},
	backend.VerbCAS:            {level: acl.Write},
	backend.VerbDelete:         {level: acl.Write},
	backend.VerbDeleteCAS:      {level: acl.Write},
	backend.VerbDeleteTree:     {level: acl.Write, tree: true},
	backend.VerbLock:           {level: acl.Write},
	backend.VerbUnlock:         {level: acl.Write},
}
