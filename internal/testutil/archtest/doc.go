// Package archtest enforces the architecture of the source tree with tests: that imports follow the layers in
// layers_test.go, which packages may use each library, that chord.Node only wires components together, that every package
// has a package comment, and that a check of the Makefile runs every test.
package archtest
