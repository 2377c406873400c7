package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/agent/internal/activeserver"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// resultJSON is the -json form of a result.
type resultJSON struct {
	Op    int        `json:"op"`
	Entry *entryJSON `json:"entry"`
}

func newTxn(s *streams) *command {
	c := newCommand(s, "txn", "[-]", "Apply several operations atomically")
	c.text = `Reads a JSON array of operations from standard input, such as:

    [{"verb": "check-index", "key": "a", "index": 7},
     {"verb": "set", "key": "b", "value": "text", "expires_after": "1h"}]

Either all operations are applied or none. The fields are verb, key, value or
base64, flags, index, session, expires_after, fence_key and fence_token. Use base64
for a value that is not Unicode text. A field that the verb does not use must be
absent, empty or zero. The verbs are
` + verbText() + `.

The command prints the results, with values for get, get-or-empty and get-tree.

` + activeHostHelp
	a := addClientFlags(s, c.flags).mutating()
	yes := c.flags.Bool("yes", false, yesUsage)
	c.maxArgs = 1
	c.run = func(ctx context.Context, args []string) error {
		if len(args) > 0 && args[0] != standardStream {
			return usagef("unexpected argument %q; pass the operations on standard input", args[0])
		}
		ops, lines, err := c.readOps()
		if err != nil {
			return err
		}
		return a.withClient(func(agent *httpapi.Client) error {
			return a.changeKeys(ctx, agent, *yes, activeserver.OfOps(ops...), func(ctx context.Context) error {
				res, err := agent.Txn(ctx, ops)
				if err != nil {
					return explainOps(err, lines)
				}
				if slices.ContainsFunc(ops, func(op backend.TxnOp) bool { return op.Verb == backend.VerbGetTree }) {
					if err := a.explainHidden(ctx, agent, "keys", len(res.Results)); err != nil {
						return err
					}
				}
				return a.printResults(res)
			})
		})
	}
	return c
}

// verbText lists all verbs on two lines.
func verbText() string {
	var b strings.Builder
	verbs := backend.Verbs()
	for i, verb := range verbs {
		switch {
		case i == len(verbs)/2:
			b.WriteString(",\n")
		case i == len(verbs)-1:
			b.WriteString(" and ")
		case i > 0:
			b.WriteString(", ")
		}
		b.WriteString(string(verb))
	}
	return b.String()
}

// explainOps expands a transaction error to list every failed operation, with its line in the input.
func explainOps(err error, inputLines []int) error {
	var e *backend.Error
	if !errors.As(err, &e) || len(e.Ops) == 0 {
		return err
	}
	lines := make([]string, len(e.Ops))
	for i, op := range e.Ops {
		where := ""
		if op.Op >= 0 && op.Op < len(inputLines) {
			where = fmt.Sprintf(" (line %d)", inputLines[op.Op])
		}
		lines[i] = fmt.Sprintf("\n  operation %d%s: %v", op.Op, where, &backend.Error{Code: op.Code, Key: op.Key, Message: op.Message})
	}
	return fmt.Errorf("transaction rolled back because %s failed:%s", count(len(e.Ops), "operation"), strings.Join(lines, ""))
}

func (a *clientFlags) printResults(res *backend.TxnResult) error {
	list, rows := make([]resultJSON, len(res.Results)), [][]string{{"OP", "KEY", "INDEX", "FLAGS", "SESSION", "VALUE"}}
	for i, one := range res.Results {
		e := one.Entry
		list[i] = resultJSON{Op: one.Op, Entry: toJSON(e)}
		value := ""
		if e.Value != nil {
			value = quoteIfNeeded(e.Value)
		}
		rows = append(rows, []string{strconv.Itoa(one.Op), e.Key, strconv.FormatUint(e.ModifyIndex, 10), strconv.FormatUint(e.Flags, 10), e.Session, value})
	}
	if a.json {
		return printJSON(a.stdout, list)
	}
	return printTable(a.stdout, rows)
}
