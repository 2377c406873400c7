package agent

import (
	"maps"
	"slices"
	"sync"
)

// notices holds texts for status by topic, from when a condition is found until it ends. The settings bound the
// topics. The zero value is ready for use.
type notices struct {
	mu    sync.Mutex
	texts map[string]string
}

// set replaces the text of a topic, and reports whether it has changed. An empty text ends the notice.
func (n *notices) set(topic, text string) (changed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.texts == nil {
		n.texts = map[string]string{}
	}
	changed = n.texts[topic] != text
	n.texts[topic] = text
	return changed
}

// all returns the texts, of which some may be empty.
func (n *notices) all() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Sorted(maps.Values(n.texts))
}
