// Package baoconf reads those settings of an OpenBao server that decide what survives a change of its storage.
package baoconf

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/hashicorp/hcl"
	"github.com/hashicorp/hcl/hcl/ast"

	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// askTimeout bounds the request of Ask.
const askTimeout = 10 * time.Second

// Settings are those of one server. The zero value has OpenBao's defaults.
type Settings struct {
	// ConsistentTokens stands for disable_ssct_tokens = false.
	ConsistentTokens bool
	// NoStandbyReads stands for disable_standby_reads = true.
	NoStandbyReads bool
	// UsesRaft is set if the files have a stanza storage "raft". Ask leaves it unset.
	UsesRaft bool
}

// written has the settings as a file or the API spells them: as a boolean, a string or a number, or nil if not at all.
type written struct {
	DisableSSCT         any `hcl:"disable_ssct_tokens" json:"disable_ssct_tokens"`
	DisableStandbyReads any `hcl:"disable_standby_reads" json:"disable_standby_reads"`
}

// merge applies further settings as OpenBao does with those of a later file.
func (s *Settings) merge(w written) {
	if w.DisableSSCT != nil {
		s.ConsistentTokens = !isTrue(w.DisableSSCT)
	}
	s.NoStandbyReads = s.NoStandbyReads || isTrue(w.DisableStandbyReads)
}

func isTrue(value any) bool {
	is, _ := strconv.ParseBool(fmt.Sprint(value)) // A server does not start with anything else.
	return is
}

// Read returns the settings of configuration files in HCL or JSON.
func Read(files ...string) (*Settings, error) {
	var s Settings
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		if !s.parse(text) { // The parser's error could quote a secret.
			return nil, fmt.Errorf("%s is not a server's configuration in HCL or JSON", file)
		}
	}
	return &s, nil
}

func (s *Settings) parse(text []byte) (ok bool) {
	defer func() { _ = recover() }() // The parser panics on some malformed text.
	file, err := hcl.ParseBytes(text)
	var w written
	if err != nil || hcl.DecodeObject(&w, file) != nil {
		return false
	}
	s.merge(w)
	s.UsesRaft = s.UsesRaft || len(file.Node.(*ast.ObjectList).Filter("storage", "raft").Items) > 0
	return true
}

// Ask returns the settings of the running server that program, OpenBao's command line, calls in an environment.
func Ask(ctx context.Context, program string, environ []string) (*Settings, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, "read", "-format=json", "-namespace=/", hostkeys.SettingsAPI)
	cmd.Env, cmd.WaitDelay = environ, time.Second
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s read %s: %w", program, hostkeys.SettingsAPI, err)
	}
	var response struct{ Data written }
	if json.Unmarshal(out, &response) != nil || response.Data.DisableSSCT == nil {
		return nil, errors.New("the server does not reveal disable_ssct_tokens")
	}
	var s Settings
	s.merge(response.Data)
	return &s, nil
}
