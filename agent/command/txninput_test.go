package command

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

func parseTxnInput(text string) ([]backend.TxnOp, []int, error) {
	return (&streams{stdin: strings.NewReader(text)}).readOps()
}

func TestTxnInput(t *testing.T) {
	ops, lines, err := parseTxnInput("\ufeff[\r\n{\"Verb\": \"set\", \"key\": \"a\",\r\n\"value\": \"\", \"expires_after\": \"1h\"},\r\n" +
		`{"verb": "cas", "key": "b", "value": null, "base64": "//4=", "index": 7, "flags": 1, "fence_key": "l", "fence_token": 2}]`)
	require.NoError(t, err)
	require.Equal(t, []int{2, 4}, lines)
	require.Equal(t, []backend.TxnOp{
		{Verb: backend.VerbSet, Key: "a", Value: []byte{}, ExpiresAfter: time.Hour},
		{Verb: backend.VerbCAS, Key: "b", Value: []byte{0xff, 0xfe}, Index: 7, Flags: 1, Fence: backend.Fence{Key: "l", Token: 2}},
	}, ops)
}

var badTxnInputs = map[string]string{
	`{"key": "a"},]`:           "invalid JSON: remove the comma before ]",
	`{"key": "a"} {}]`:         "invalid JSON: invalid character '{' after array element",
	`{'key': 'a'}]`:            "invalid JSON: strings need straight double quotes",
	`// a comment`:             "invalid JSON: comments are not allowed",
	"{\"key\": \"a\"}\n\n":     "the JSON ends too early",
	`"set"]`:                   "operation 1: expected a JSON object",
	`{"KV": {"Verb": "get"}}]`: `operation 1: "KV" belongs to the format of Consul's /v1/txn`,
	`{"vlaue": "a"}]`:          `operation 1: unknown field "vlaue"; did you mean "value"?`,
	`{"key": "a", "key": ""}]`: "operation 1: key is given twice",
	`{"value": {"a": 1}}]`:     "operation 1: value: expected a string",
	`{"index": "7"}]`:          "operation 1: index: expected a whole number",
	`{"flags": -1}]`:           "operation 1: flags: expected a whole number",
	`{"base64": "text!"}]`:     "operation 1: base64: expected standard base64",
	`{"expires_after": "1d"}]`: `operation 1: expires_after: invalid duration "1d"`,
	`{}] []`:                   "unexpected data after the array",
}

func TestTxnInputErrorsNameTheLine(t *testing.T) {
	for third, want := range badTxnInputs {
		_, _, err := parseTxnInput("[\n{\"verb\": \"get\", \"key\": \"a\"},\n" + third)
		require.ErrorContains(t, err, "standard input, line 3: "+want)
	}
}

func TestTxnInputRejectsUnusedFields(t *testing.T) {
	for _, verb := range backend.Verbs() {
		require.Contains(t, verbFields, verb)
		_, _, err := parseTxnInput(`[{"verb": "` + string(verb) + `", "key": "a", "value": "", "base64": null, "flags": 0, "index": 0,
			"session": "", "expires_after": "0s", "fence_key": "l", "fence_token": 1}]`)
		require.NoError(t, err, "zero values and a fence are valid for %s", verb)
	}
	for _, tc := range []struct{ verb, field, want string }{
		{"delete", `"value": "v"`, "delete does not use value; remove the field, or use a verb that does: cas, lock, set, unlock"},
		{"get", `"base64": "dg=="`, "get does not use base64"},
		{"check-index", `"flags": 1`, "check-index does not use flags"},
		{"set", `"index": 7`, "set does not use index; remove the field, or use a verb that does: cas, check-index, delete-cas"},
		{"cas", `"session": "s"`, "cas does not use session"},
		{"lock", `"expires_after": "1h"`, "lock does not use expires_after"},
	} {
		_, _, err := parseTxnInput("[{\"key\": \"a\",\n" + tc.field + ",\n\"verb\": \"" + tc.verb + "\"}]")
		require.ErrorContains(t, err, "standard input, line 2: operation 0: "+tc.want)
	}
}

func FuzzTxnInput(f *testing.F) {
	for text := range badTxnInputs {
		f.Add("[" + text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		ops, lines, _ := parseTxnInput(text)
		require.Len(t, lines, len(ops))
	})
}

func TestTxnInputEndsAtTheFirstOperationTooMany(t *testing.T) {
	ops, _, err := parseTxnInput("[" + strings.Repeat("{},", backend.MaxTxnOps-1) + "{}]")
	require.NoError(t, err)
	require.Len(t, ops, backend.MaxTxnOps)

	_, _, err = parseTxnInput("[" + strings.Repeat("{},\n", 10*backend.MaxTxnOps) + "{}]")
	require.ErrorContains(t, err, "line 129: the transaction has too many operations: the limit is 128")
}
