package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

// labelJob holds the ring's latest restored_disks label.
const labelJob = "restored-disks"

// label is the state of labelJob.
type label struct {
	Text string `json:"text"`
	// Changes makes a label that returns start a new series too. A copy of a ring may be given the settings of the
	// original again, and would otherwise prune its files.
	Changes uint64 `json:"changes"`
}

// after returns the label that applies at a node with the given setting.
func (l label) after(setting string) label {
	if setting == "" || setting == l.Text {
		return l
	}
	return label{Text: setting, Changes: l.Changes + 1}
}

// Scope is a Jobs in which each combination of the settings ring_name and restored_disks has its own ledgers and chain.
// A copy of the ring that differs in either leaves all files of the original alone, even those from before the copy.
type Scope struct {
	Jobs     Jobs
	RingName string
	// RestoredDisks may be empty. The label that a node last recorded in the ring then applies.
	RestoredDisks string
}

// RecordLabel stores RestoredDisks in the ring, because the setting is needed for only one start. It tries until ctx ends.
func (s Scope) RecordLabel(ctx context.Context) {
	retry := sleep.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}
	for s.RestoredDisks != "" && s.writeLabel(ctx) != nil && retry.Wait(ctx) == nil {
	}
}

func (s Scope) writeLabel(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var recorded label
	index, err := readJob(ctx, s.Jobs, labelJob, &recorded)
	if err != nil || recorded.Text == s.RestoredDisks {
		return err
	}
	return writeJob(ctx, s.Jobs, labelJob, recorded.after(s.RestoredDisks), index)
}

// name returns the name under which the ring stores a job.
func (s Scope) name(ctx context.Context, job string) (string, error) {
	if job != NodeLedger && job != CommandLedger && job != chainJob {
		return job, nil
	}
	var recorded label
	if _, err := readJob(ctx, s.Jobs, labelJob, &recorded); err != nil {
		return "", err
	}
	current := recorded.after(s.RestoredDisks)
	return job + "/" + shortHash(fmt.Sprintf("%s %s %d", s.RingName, current.Text, current.Changes)), nil
}

// JobState implements Jobs.
func (s Scope) JobState(ctx context.Context, job string) (*backend.Entry, error) {
	name, err := s.name(ctx, job)
	if err != nil {
		return nil, err
	}
	return s.Jobs.JobState(ctx, name)
}

// SwapJobState implements Jobs.
func (s Scope) SwapJobState(ctx context.Context, job string, state []byte, index uint64) error {
	name, err := s.name(ctx, job)
	if err != nil {
		return err
	}
	return s.Jobs.SwapJobState(ctx, name, state, index)
}
