package command

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
)

// synonyms maps the command names of other programs to ours, for suggestions.
var synonyms = map[string]string{
	"set": "kv put", "write": "kv put", "store": "kv put", "read": "kv get", "cat": "kv get", "show": "kv get",
	"del": "kv delete", "rm": "kv delete", "remove-key": "kv delete", "ls": "kv list", "keys": "kv list", "scan": "kv list",
	"changes": "kv watch", "follow": "kv watch", "tail": "kv watch",
	"server": "agent", "start": "agent", "run": "agent", "serve": "agent", "join": "agent", "up": "agent",
	"stop": "leave", "quit": "leave", "force-leave": "remove", "nodes": "members", "peers": "members", "info": "status", "health": "status",
	"backup": "snapshot save", "dump": "export", "restore": "snapshot restore", "load": "import", "transaction": "txn", "check": "verify", "repair": "verify", "genkey": "keygen",
	"configtest": "validate", "check-config": "validate", "lint": "validate",
}

// commandGroups are the commands that exist only to hold subcommands.
var commandGroups = []string{"kv", "session", "token", "policy", "role", "snapshot", "tls", "fence"}

// suggestCommand returns the command that the user probably meant by word, or "". If group is set, it
// suggests only that group's subcommands.
func suggestCommand(commands map[string]*command, group, word string) string {
	word = strings.ToLower(word)
	groups, first := []string{group}, []string{}
	if group == "" {
		groups = commandGroups
		first = topLevel(commands)
		if name := synonyms[word]; name != "" {
			return name
		}
	}
	_, same, _ := strings.Cut(synonyms[word], " ")
	for _, group := range groups {
		for _, last := range []string{word, same} {
			if _, ok := commands[group+" "+last]; ok {
				return group + " " + last
			}
		}
	}
	if name := agent.Near(word, first); name != "" {
		return name
	}
	for _, group := range groups {
		if name := agent.Near(word, subcommands(commands, group)); name != "" {
			return group + " " + name
		}
	}
	return ""
}

func topLevel(commands map[string]*command) []string {
	var names []string
	for name := range commands {
		if !strings.Contains(name, " ") {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// noCommand returns the message for an unknown command, with a suggestion if there is one.
func noCommand(commands map[string]*command, group, word string) string {
	typed := strings.TrimSpace(group + " " + word)
	if name := suggestCommand(commands, group, word); name != "" {
		return fmt.Sprintf("unknown command %q; did you mean %q? Run chord-plugin help for a list", typed, name)
	}
	return fmt.Sprintf("unknown command %q; run chord-plugin help for a list", typed)
}
