package wire

import "time"

// Token mirrors httpapi.Token, which documents the fields.
type Token struct {
	AccessorID               string
	SecretID                 string `json:",omitempty"`
	Description              string
	Policies                 []PolicyLink
	Roles                    []PolicyLink      `json:",omitempty"`
	ServiceIdentities        []ServiceIdentity `json:",omitempty"`
	NodeIdentities           []NodeIdentity    `json:",omitempty"`
	Local                    bool
	CreateTime               time.Time
	ExpirationTime           *time.Time `json:",omitempty"`
	Hash                     string
	CreateIndex, ModifyIndex uint64
}

// PolicyLink mirrors httpapi.PolicyLink, which documents the fields.
type PolicyLink struct{ ID, Name string }

// ServiceIdentity mirrors httpapi.ServiceIdentity, which documents the fields.
type ServiceIdentity struct {
	ServiceName string
	Datacenters []string `json:",omitempty"`
}

// NodeIdentity mirrors httpapi.NodeIdentity, which documents the fields.
type NodeIdentity struct{ NodeName, Datacenter string }

// Role mirrors httpapi.Role, which documents the fields.
type Role struct {
	ID, Name, Description    string
	Policies                 []PolicyLink
	ServiceIdentities        []ServiceIdentity `json:",omitempty"`
	NodeIdentities           []NodeIdentity    `json:",omitempty"`
	Hash                     string            `json:",omitempty"`
	CreateIndex, ModifyIndex uint64
}

// Policy mirrors httpapi.Policy, which documents the fields.
type Policy struct {
	ID, Name, Description    string
	Rules                    string `json:",omitempty"`
	Datacenters              []string
	Hash                     string
	CreateIndex, ModifyIndex uint64
}

// RestoreReport is the response to PUT /v1/snapshot?report.
type RestoreReport struct{ Warnings []string }
