// Package kubernetes tests the Helm chart, the plain manifests and the Deployment of examples/service against a real API
// server and controller manager. There is no kubelet: the tests run each pod as a process in Linux namespaces of its own.
// Run them with make kubernetes-test.
//
// This package serves the project's own tests, and is not for users.
package kubernetes
