package process

import "github.com/chord-plugin/chord-plugin/internal/testutil/ports"

// pool is never closed.
var pool ports.Pool

// FreeAddr returns a loopback address that is free for both TCP and UDP. Until this process exits, FreeAddr does not
// return that address again, here or in another process.
func FreeAddr() (string, error) { return pool.FreeAddr() }

// FreeAddrs calls FreeAddr n times.
func FreeAddrs(n int) ([]string, error) {
	addrs := make([]string, n)
	for i := range addrs {
		var err error
		if addrs[i], err = FreeAddr(); err != nil {
			return nil, err
		}
	}
	return addrs, nil
}
