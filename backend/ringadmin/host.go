package ringadmin

// The values of HostStatus.State.
const (
	// HostAbsent means that no server has sent a statement, or that its process has ended.
	HostAbsent = "absent"
	// HostConnected means that the server does not ask for the lock, as when it is sealed.
	HostConnected = "connected"
	// HostStandby means that the server waits for the lock.
	HostStandby = "standby"
	// HostActive means that the server holds the lock.
	HostActive = "active"
)

// HostStatus describes the Vault or OpenBao server on an agent's PostgreSQL socket.
type HostStatus struct {
	// Socket is the path of the socket, and Prefix precedes the server's keys in the ring.
	Socket string `json:"socket"`
	Prefix string `json:"prefix,omitempty"`
	// State is HostAbsent, HostConnected, HostStandby or HostActive.
	State string `json:"state"`
	// Product is "Vault" or "OpenBao", or empty if that is unknown.
	Product string `json:"product,omitempty"`
	// PID is the server's process, or 0 if that is in another PID namespace.
	PID int `json:"pid,omitempty"`
	// Connections counts the server's open connections.
	Connections int `json:"connections"`
}

// A HostCluster is a cluster of Vault or OpenBao servers that use the ring through PostgreSQL sockets.
type HostCluster struct {
	// Prefix precedes the cluster's keys in the ring.
	Prefix string `json:"prefix,omitempty"`
	// Active reports that one of the servers holds the lock.
	Active bool `json:"active"`
	// Agent names the node beside the active server, and Product is as in HostStatus. Both are empty if that server uses
	// the plugin or Consul's API.
	Agent   string `json:"agent,omitempty"`
	Product string `json:"product,omitempty"`
}
