// Package conftext handles settings as users write them: white space, sizes, lists, files, typos and misplaced
// secrets. It does not know which settings a node has, so a host can use it without linking the node.
package conftext
