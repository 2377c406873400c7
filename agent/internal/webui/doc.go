// Package webui is an agent's web UI. It shows the ring, its members, sessions and recent activity, and
// lets users browse and edit keys, and manage ACL tokens and policies.
//
// Pages are rendered on the server, which calls the agent's HTTP API in-process with the user's token. The
// UI therefore grants nothing that the API does not, and its changes appear in the same audit log. Every
// page works without JavaScript. The scripts, which need no build step, refresh the parts that may have changed, and keep
// unsaved input in the browser's tab.
//
// Keys appear in query strings, never in URL paths, and html/template escapes them in links and text.
package webui
