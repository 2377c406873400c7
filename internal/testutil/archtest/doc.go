// Package archtest enforces the architecture of the source tree with tests: which packages may import each
// other and each library, that chord.Node only wires components together, that the released API is
// unchanged, that every package has a package comment, and that a check of the Makefile runs every test.
package archtest
