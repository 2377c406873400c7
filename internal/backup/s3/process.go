package s3

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"strings"
	"time"
	"unicode"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/chord-plugin/chord-plugin/internal/format/conftext"
	"github.com/chord-plugin/chord-plugin/internal/format/textfile"
)

const (
	// processTimeout bounds a run of credential_process, and maxProcessOutput each of its outputs, in bytes.
	processTimeout   = time.Minute
	maxProcessOutput = 1 << 20
)

// processSource returns the source for a section with credential_process. As in the AWS CLI, no shell takes
// part, so it also works in an image without one.
func processSource(p section) (source, error) {
	origin := "credential_process of " + p.String()
	args, err := splitCommand(p.values["credential_process"])
	if err == nil && len(args) == 1 && strings.Contains(args[0], " ") {
		// The quotes may enclose the whole command instead of a path.
		if _, missing := exec.LookPath(args[0]); missing != nil {
			args, err = splitCommand(args[0])
		}
	}
	if err != nil {
		return source{}, fmt.Errorf("%s: %w", origin, err)
	}
	fetch := func(ctx context.Context) (credentials.Value, error) { return runProcess(ctx, args) }
	return source{origin: origin, fetch: fetch}, nil
}

// splitCommand splits a line into words by a shell's rules for quotes, up to a comment. It expands nothing.
func splitCommand(line string) (words []string, _ error) {
	var word strings.Builder
	var quote rune // the open quote, if any
	inWord, escaped := false, false
scan:
	for _, c := range line + " " {
		switch {
		case escaped:
			if quote == '"' && c != '"' && c != '\\' {
				word.WriteRune('\\')
			}
			word.WriteRune(c)
			escaped = false
		case c == '\\' && quote != '\'' && runtime.GOOS != "windows":
			inWord, escaped = true, true
		case quote != 0 && c == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(c)
		case c == '"' || c == '\'':
			inWord, quote = true, c
		case !inWord && (c == '#' || c == ';'):
			break scan
		case !unicode.IsSpace(c):
			word.WriteRune(c)
			inWord = true
		case inWord:
			words = append(words, word.String())
			word.Reset()
			inWord = false
		}
	}
	switch {
	case inWord:
		return nil, errors.New("the command has an unclosed quote, or ends in a backslash")
	case len(words) == 0:
		return nil, errors.New("the command is empty")
	}
	return words, nil
}

// runProcess runs a command for its credentials. Errors quote neither its arguments nor its standard output,
// which may be secret. It gets no standard input, where a snapshot or a private key may be waiting.
func runProcess(ctx context.Context, args []string) (credentials.Value, error) {
	ctx, cancel := context.WithTimeout(ctx, processTimeout)
	defer cancel()
	var stdout, stderr boundedBuffer
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.WaitDelay = time.Second // a child that it leaves behind may keep the pipes open
	err := cmd.Run()
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return parseProcessOutput(stdout.data)
	case ctx.Err() != nil:
		return credentials.Value{}, fmt.Errorf("%s did not finish in time", args[0])
	case len(stderr.data) > 0:
		return credentials.Value{}, fmt.Errorf("%s: %w: %s", args[0], err, excerpt(conftext.Redact(string(stderr.data))))
	}
	return credentials.Value{}, fmt.Errorf("%s: %w", args[0], err)
}

func parseProcessOutput(text []byte) (credentials.Value, error) {
	var output struct {
		Version                                                int
		AccessKeyID, SecretAccessKey, SessionToken, Expiration string
	}
	if json.Unmarshal(textfile.Decode(text), &output) != nil || output.Version > 1 {
		return credentials.Value{}, errors.New(
			`invalid output; expected {"Version": 1, "AccessKeyId": "...", "SecretAccessKey": "..."}`)
	}
	value := credentials.Value{
		AccessKeyID: output.AccessKeyID, SecretAccessKey: output.SecretAccessKey, SessionToken: output.SessionToken,
	}
	if output.Expiration == "" {
		return value, nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700"} {
		expiration, err := time.Parse(layout, output.Expiration)
		if err == nil {
			value.Expiration = expiration
			return value, nil
		}
	}
	return credentials.Value{}, errors.New("invalid Expiration; expected a time such as 2026-12-24T18:00:00Z")
}

// boundedBuffer keeps the first maxProcessOutput bytes that are written to it.
type boundedBuffer struct{ data []byte }

func (b *boundedBuffer) Write(p []byte) (int, error) {
	b.data = append(b.data, p[:min(len(p), maxProcessOutput-len(b.data))]...)
	return len(p), nil
}
