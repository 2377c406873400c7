// Package ui tests the agents' web UI in a real Chromium, and saves screenshots in bin/ui. `make ui-test`
// installs Debian's Chromium if it is missing.
package ui
