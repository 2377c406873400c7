package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/agent/internal/ringdir"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/backup"
)

// ownFilesHelp is a paragraph for the commands that call locate.
const ownFilesHelp = `Without DIR, the command asks the ring where it saves. It then takes the bucket's variables
from init's directory or from this machine's agent, unless you have chosen credentials with
your own. In init's directory, it also finds backup.key.`

// locate returns the only argument, or else the result of useOwnFiles.
func (in *pointInput) locate(ctx context.Context, a *clientFlags, args []string) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	return in.useOwnFiles(ctx, a)
}

// useOwnFiles returns the location at which the agent's ring saves, and prepares to read that ring's files there.
func (in *pointInput) useOwnFiles(ctx context.Context, a *clientFlags) (location string, _ error) {
	var status *ringadmin.Status
	err := a.do(ctx, func(ctx context.Context, agent *httpapi.Client) (err error) {
		status, err = agent.Status(ctx)
		return err
	})
	if err != nil {
		return "", fmt.Errorf("%w\nTo do without an agent, name the directory or bucket", err)
	}
	schedules := *cmp.Or(status.Snapshots, new([]ringadmin.SnapshotSchedule))
	i := slices.IndexFunc(schedules, func(s ringadmin.SnapshotSchedule) bool { return !s.Command && s.Target != "" })
	if i < 0 {
		return "", errors.New("no node of the ring has a snapshot_dir; name the directory or bucket with the snapshots")
	}
	saver := schedules[i]
	in.ring = cmp.Or(in.ring, backup.RingLabel(status.RingID, status.RingName))
	if !backup.IsURL(saver.Target) {
		if saver.Name != status.Name {
			fmt.Fprintf(a.stderr, "%s has saved last. Unless the machines share %s, run this command there\n", saver.Name, saver.Target)
		}
		return saver.Target, nil
	}
	called, err := a.findTarget()
	if err != nil {
		return "", err
	}
	if called.ringDir == "" {
		return saver.Target, a.loadBucketEnv(filepath.Join(bundle.ConfigDir, bundle.BucketEnv))
	}
	key := filepath.Join(called.ringDir, ringdir.BackupKeyFile)
	if _, err := os.Stat(key); err == nil {
		in.identityFile = cmp.Or(in.identityFile, key)
	}
	return saver.Target, a.loadBucketEnv(filepath.Join(called.ringDir, ringdir.BucketEnvFile))
}

// ownCredentials matches the variables with which a user chooses credentials, unlike AWS_REGION or AWS_PAGER.
var ownCredentials = regexp.MustCompile(`^(AWS_(?:ACCESS_KEY_ID|PROFILE|SHARED_CREDENTIALS_FILE|WEB_IDENTITY_TOKEN_FILE|CONTAINER_CREDENTIALS_\w+))=.`)

// loadBucketEnv sets the variables in a file, if there is one, unless the user has chosen other credentials.
func (s *streams) loadBucketEnv(path string) error {
	variables, err := ringdir.ReadBucketEnv(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, v := range s.environ {
		own := ownCredentials.FindStringSubmatch(v)
		if own != nil {
			fmt.Fprintf(s.stderr, "using your own variables for the bucket instead of %s, because %s is set\n", path, own[1])
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("%w. To do without that file, name the bucket", err)
	}
	if slices.ContainsFunc(variables, func(v ringdir.Variable) bool { return v.Name == "AWS_ACCESS_KEY_ID" }) {
		// These would be combined with the file's keys, or send them elsewhere.
		err = errors.Join(os.Unsetenv("AWS_SESSION_TOKEN"), os.Unsetenv("AWS_ENDPOINT_URL"), os.Unsetenv("AWS_ENDPOINT_URL_S3"))
	}
	for _, v := range variables {
		err = errors.Join(err, os.Setenv(v.Name, v.Value))
	}
	return err
}
