package migrate

import (
	"context"
	"fmt"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// requireEqual is the last step of Import.Compare. It reports each key that only one side has, or that differs.
func (m *Import) requireEqual(ctx context.Context) error {
	m.Others = RefuseOthers
	stored, err := m.compare(ctx, "compared", func(it *backend.ListItem) error {
		if !m.from.vault || it.Name != m.Prefix+hostkeys.InitLock { // A server keeps its locks apart from its data.
			m.report.Refused.add(it.Name, "only in the ring")
		}
		return nil
	})
	if err != nil {
		return err
	}
	if m.Filtered != nil && m.Filtered() {
		return backend.Errorf(backend.Unauthorized, "", "Permission denied: a comparison needs a token that may read all keys")
	}
	for i := range m.items {
		switch it := &m.items[i]; {
		case it.equal:
			m.report.Present++
		case it.index == 0:
			m.report.Refused.add(it.key, "not in the ring")
		default:
			m.report.Refused.add(it.key, "differs")
		}
	}
	if m.report.Refused.Count > 0 {
		return fmt.Errorf("%s and the ring differ in %s", m.Path, countKeys(m.report.Refused.Count))
	}
	m.report.Verified, m.report.SHA256 = true, stored.text()
	return nil
}
