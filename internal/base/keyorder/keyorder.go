// Package keyorder computes positions in the byte order of keys.
package keyorder

// JustBefore returns the ListQuery.After with which a listing begins at name, whose last byte must not be 0. The result is
// one byte longer than name. No key lies between the two, because none contains the byte 0xff.
func JustBefore(name string) string {
	last := len(name) - 1
	return name[:last] + string([]byte{name[last] - 1, 0xff})
}
