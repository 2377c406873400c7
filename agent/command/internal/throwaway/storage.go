package throwaway

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// maxValueSize exceeds the limit of any ring.
const maxValueSize = 1 << 30

var (
	// liveFolders are read from the ring whenever the server asks for one of their keys. Until then, listings do not show
	// a key, so the server loads no leases at its start.
	liveFolders = []string{hostkeys.Tokens, hostkeys.TokenLeases, hostkeys.Policies}
	// copiedFolders are copied from the ring. Vault knows only the policies that it can list at its start. The keyring comes
	// last, so that it has the keys of all that came before.
	copiedFolders = []string{hostkeys.Policies, hostkeys.AuditSalts, hostkeys.AuditedHeaders, hostkeys.Core}
	// runtimeKeys begin the keys with which the real servers coordinate.
	runtimeKeys = []string{hostkeys.ActiveLock, hostkeys.ShortLock, hostkeys.InitLock, hostkeys.Migration, hostkeys.Leaders}
)

// Errors of Storage.Check.
var (
	ErrNoMount = errors.New("no mount with that UUID had any keys then")
	// ErrReachesOutside follows the name of a key.
	ErrReachesOutside = errors.New("so the engine may be able to act on other systems, as by rotating a password")
)

// A Ring has today's storage of a cluster.
type Ring interface {
	Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error)
	List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error)
	backend.ChangeFeed
}

// Contents say what a Storage is made of.
type Contents struct {
	Ring Ring
	// Prefix precedes the cluster's keys, in the ring and in the past.
	Prefix string
	// Mount is the beginning of the past mount's UUID.
	Mount string
	// NoAudit leaves out the audit devices.
	NoAudit bool
}

// A Storage is the storage of a throw-away server. Its keys lack the prefix.
type Storage struct {
	*memory.Store
	contents Contents
	// namespaces has the folders of today's namespaces. tables has today's lists of namespaces and of mounts.
	namespaces map[string]bool
	tables     map[string][]byte
	// mountsDiffer is set if an entry of those lists of mounts has changed or vanished.
	mountsDiffer bool

	// mounts has the UUIDs of the past mounts that match. outsideKey and identityKey are keys of theirs, or empty.
	mounts                  []string
	outsideKey, identityKey string
	// namespace is the folder of their namespace, and parents has that of each past namespace's parent.
	namespace string
	parents   map[string]string

	// mu keeps an earlier read of a live key from replacing a later one. indexes has the ring's modify index of each live
	// key that the Store has got.
	mu      sync.Mutex
	indexes map[string]uint64

	// following guards the rest; see follow.go. loaded has the ring's modify index of each key that is loaded once.
	// outdated is set if the server's term may have begun with another version of one.
	following sync.Mutex
	cursor    backend.Cursor
	loaded    map[string]uint64
	outdated  bool
}

// NewStorage returns a storage with today's keys. The caller must add the past ones, and close it.
func NewStorage(ctx context.Context, c Contents) (*Storage, error) {
	limits := backend.DefaultLimits()
	limits.MaxValueSize = maxValueSize
	s := &Storage{
		Store: memory.New(limits), contents: c, parents: map[string]string{},
		namespaces: map[string]bool{}, tables: map[string][]byte{}, indexes: map[string]uint64{}, loaded: map[string]uint64{},
	}
	if err := s.copyToday(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Storage) copyToday(ctx context.Context) error {
	s.cursor = s.firstCursor(ctx)
	folders, err := s.listFolders(ctx, hostkeys.Namespaces)
	if err != nil {
		return err
	}
	for _, namespace := range append(folders, "") {
		s.namespaces[namespace] = true
	}
	if err := s.scanToday(ctx, func(key string, e *backend.Entry) error { return s.addToday(ctx, key, e) }); err != nil {
		return err
	}
	keyring, err := s.Store.Get(ctx, hostkeys.Keyring, backend.GetOptions{})
	if err == nil && keyring == nil {
		return fmt.Errorf("the ring has no %s%s, or your token may not read it; check -prefix", s.contents.Prefix, hostkeys.Keyring)
	}
	return err
}

// scanToday calls take for each key in the folders that come from the ring. The root namespace comes last.
func (s *Storage) scanToday(ctx context.Context, take func(key string, e *backend.Entry) error) error {
	for _, namespace := range slices.Backward(slices.Sorted(maps.Keys(s.namespaces))) {
		if err := s.scanNamespace(ctx, namespace, take); err != nil {
			return err
		}
	}
	return nil
}

func (s *Storage) scanNamespace(ctx context.Context, namespace string, take func(key string, e *backend.Entry) error) error {
	mounts, err := s.listFolders(ctx, namespace+hostkeys.Mounts)
	if err != nil {
		return err
	}
	var folders []string
	for _, mount := range mounts { // Entities and groups carry policies. Only the names of its keys show which mount has them.
		folders = append(folders, mount+hostkeys.Identities)
	}
	for _, folder := range copiedFolders {
		folders = append(folders, namespace+folder)
	}
	for _, folder := range folders {
		err := s.list(ctx, backend.ListQuery{Prefix: folder, Values: true}, func(key string, it backend.ListItem) error {
			return take(key, it.Entry)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Storage) listFolders(ctx context.Context, prefix string) (folders []string, _ error) {
	err := s.list(ctx, backend.ListQuery{Prefix: prefix, Separator: "/"}, func(key string, it backend.ListItem) error {
		if it.Folded {
			folders = append(folders, key)
		}
		return nil
	})
	return folders, err
}

// list calls take for each result of a query of the cluster's keys in the ring.
func (s *Storage) list(ctx context.Context, q backend.ListQuery, take func(key string, it backend.ListItem) error) error {
	const pageSize = 256
	q.Prefix, q.Limit = s.contents.Prefix+q.Prefix, pageSize
	for more := true; more; {
		page, err := s.contents.Ring.List(ctx, q)
		if err != nil {
			return fmt.Errorf("read today's keys from the ring: %w", err)
		}
		for _, it := range page.Items {
			if err := take(strings.TrimPrefix(it.Name, s.contents.Prefix), it); err != nil {
				return err
			}
			q.After = it.Name
		}
		more = page.More && len(page.Items) > 0
	}
	return nil
}

func (s *Storage) addToday(ctx context.Context, key string, e *backend.Entry) error {
	_, inNamespace := hostkeys.SplitNamespace(key)
	mount, inMount := hostkeys.SplitMount(inNamespace)
	if s.isLoadedOnce(key) {
		s.loaded[key] = e.ModifyIndex
	}
	switch {
	case strings.HasPrefix(inNamespace, hostkeys.NamespaceTable), hostkeys.InMountTable(inNamespace):
		s.tables[key] = e.Value
		return nil
	case mount != "" && !hostkeys.HasIdentities(inMount), s.leavesOut(inNamespace):
		return nil
	case hasAnyPrefix(inNamespace, liveFolders):
		s.indexes[key] = e.ModifyIndex
	}
	return s.put(ctx, key, e.Value)
}

func (s *Storage) leavesOut(key string) bool {
	return hasAnyPrefix(key, runtimeKeys) || s.contents.NoAudit && hostkeys.InAuditTable(key)
}

func (s *Storage) put(ctx context.Context, key string, value []byte) error {
	_, err := s.Put(ctx, key, value, backend.PutOptions{})
	return err
}

// NeedsPast reports whether the storage takes a key, which has the prefix, from the past. The lists of mounts and of
// namespaces come from there too, because they may have lost the mount since.
func (s *Storage) NeedsPast(key string) bool {
	key, inCluster := strings.CutPrefix(key, s.contents.Prefix)
	namespace, key := hostkeys.SplitNamespace(key)
	mount, _ := hostkeys.SplitMount(key)
	switch {
	case !inCluster:
		return false
	case mount != "":
		return strings.HasPrefix(mount, s.contents.Mount)
	case !s.namespaces[namespace]: // It has been deleted. Its tokens and policies stay so, and those of its parent apply.
		return strings.HasPrefix(key, hostkeys.Core) && !s.leavesOut(key)
	}
	return hostkeys.InMountTable(key) || strings.HasPrefix(key, hostkeys.NamespaceTable)
}

// AddPast takes a key of the past if it NeedsPast.
func (s *Storage) AddPast(ctx context.Context, key string, value []byte) error {
	if !s.NeedsPast(key) {
		return nil
	}
	key = strings.TrimPrefix(key, s.contents.Prefix)
	namespace, inNamespace := hostkeys.SplitNamespace(key)
	child, isNamespace := strings.CutPrefix(inNamespace, hostkeys.NamespaceTable)
	if isNamespace {
		s.parents[hostkeys.Namespaces+child+"/"] = namespace
	}
	switch current, exists := s.tables[key]; {
	case hostkeys.InMountTable(inNamespace):
		s.mountsDiffer = s.mountsDiffer || !bytes.Equal(current, value)
	case exists: // It says whether the namespace is locked.
		value = current
	}
	if mount, inMount := hostkeys.SplitMount(inNamespace); mount != "" {
		s.namespace = namespace
		s.examine(mount, inMount)
	}
	return s.put(ctx, key, value)
}

// examine notes what a past key says about its engine.
func (s *Storage) examine(mount, key string) {
	if !slices.Contains(s.mounts, mount) {
		s.mounts = append(s.mounts, mount)
	}
	if hostkeys.MayReachOutside(key) {
		s.outsideKey = key
	}
	if hostkeys.HasIdentities(key) {
		s.identityKey = key
	}
}

// MountsDiffer reports whether a mount may have had another path in the past, at which other policies apply.
func (s *Storage) MountsDiffer() bool { return s.mountsDiffer }

// A Namespace is one level of the path to a mount. Its name is encrypted.
type Namespace struct{ HasOwnSeal bool }

// Namespaces returns the namespaces above the past mount, from the top, and without the root.
func (s *Storage) Namespaces(ctx context.Context) (path []Namespace, _ error) {
	for folder := s.namespace; folder != "" && len(path) <= len(s.parents); folder = s.parents[folder] {
		keyring, err := s.Store.Get(ctx, folder+hostkeys.Keyring, backend.GetOptions{})
		if err != nil {
			return nil, err
		}
		path = slices.Insert(path, 0, Namespace{HasOwnSeal: keyring != nil})
	}
	return path, nil
}

// Check returns the UUID of the past mount, and an error unless that is safe to open.
func (s *Storage) Check() (mount string, _ error) {
	switch {
	case len(s.mounts) == 0:
		return "", ErrNoMount
	case len(s.mounts) > 1:
		return "", fmt.Errorf("several mounts match; give one of %s", strings.Join(s.mounts, ", "))
	case s.identityKey != "":
		return s.mounts[0], errors.New("that is the identity engine, whose past would bring back rights that were taken away; " +
			"restore into a separate cluster instead")
	case s.outsideKey != "":
		return s.mounts[0], fmt.Errorf("it has the key %q, %w", s.outsideKey, ErrReachesOutside)
	}
	return s.mounts[0], nil
}

// Get implements backend.Backend. What the server has written to a live key, as to count a token's uses, holds until that
// key changes in the ring.
func (s *Storage) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	if _, inNamespace := hostkeys.SplitNamespace(key); hasAnyPrefix(inNamespace, liveFolders) {
		if err := s.refresh(ctx, key); err != nil {
			return nil, err
		}
	}
	return s.Store.Get(ctx, key, opts)
}

func (s *Storage) refresh(ctx context.Context, key string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	e, err := s.contents.Ring.Get(ctx, s.contents.Prefix+key, backend.GetOptions{})
	known, wasThere := s.indexes[key]
	switch {
	case err != nil:
		return err
	case e == nil && wasThere:
		err = s.Delete(context.WithoutCancel(ctx), key, backend.DeleteOptions{})
		delete(s.indexes, key)
	case e != nil && e.ModifyIndex != known:
		err = s.put(context.WithoutCancel(ctx), key, e.Value)
		s.indexes[key] = e.ModifyIndex
	}
	return err
}

func hasAnyPrefix(key string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}
