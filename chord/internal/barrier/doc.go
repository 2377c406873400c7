// Package barrier names the safety rules that a node implements outside the pure protocol packages. Each says
// what a member must wait for, make durable or check before it answers. A build with the tag "mutation" can
// disable one (see rules_mutation.go), and this package's tests of that rule must then fail.
package barrier
