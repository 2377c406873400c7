package txn

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// session reads a session. It returns the zero Session if there is none.
func (c *Coordinator) session(r Registers, id string) (register.Session, error) {
	v, err := r.Read(register.SessionKey(id))
	if err != nil {
		return register.Session{}, unavailable("", err)
	}
	return register.SessionOf(&v)
}

// Alive reports whether a session is live. A session that has ended never becomes live again.
func (c *Coordinator) Alive(r Registers, session string) (bool, error) {
	s, err := c.session(r, session)
	return s.State == register.SessionLive, err
}

// Ended returns the set of the given sessions that are not live. The list may contain duplicates. Every
// other session was live at all earlier times at which a key named it.
func (c *Coordinator) Ended(r Registers, sessions []string) (map[string]bool, error) {
	alive := map[string]bool{}
	var ask []string
	for _, id := range sessions {
		if _, ok := alive[id]; !ok && id != "" {
			alive[id] = true
			ask = append(ask, id)
		}
	}
	live := make([]bool, len(ask))
	err := r.Each(len(ask), func(i int) error {
		var err error
		live[i], err = c.Alive(r, ask[i])
		return err
	})
	ended := map[string]bool{}
	for i, id := range ask {
		if !live[i] {
			ended[id] = true
		}
	}
	return ended, err
}

const (
	// minScannedSessions is the number of sessions from which a scan is cheaper than a read of each, and
	// sessionPage is the number of sessions in one scan.
	minScannedSessions = 16
	sessionPage        = 2048
)

// EndedHolders is like Ended, for the holders of listed keys. It reads many sessions a page at a time, and so
// needs the same members as a listing.
func (c *Coordinator) EndedHolders(r Registers, sessions []string) (map[string]bool, error) {
	var keys []string
	for _, id := range sessions {
		if id != "" {
			keys = append(keys, register.SessionKey(id))
		}
	}
	slices.Sort(keys)
	if keys = slices.Compact(keys); len(keys) < minScannedSessions {
		return c.Ended(r, sessions)
	}
	pages := slices.Collect(slices.Chunk(keys, sessionPage))
	doubtful := make([][]string, len(pages))
	if err := r.Each(len(pages), func(i int) (err error) {
		doubtful[i], err = scanSessions(r, pages[i])
		return err
	}); err != nil {
		return nil, err
	}
	return c.Ended(r, slices.Concat(doubtful...))
}

// checkHoldersLive is checkLive for the holders of listed keys.
func (c *Coordinator) checkHoldersLive(r Registers, sessions []string) error {
	ended, err := c.EndedHolders(r, sessions)
	if err == nil && len(ended) > 0 {
		return conflict("", "a session that the transaction depends on has ended; try again")
	}
	return err
}

// scanSessions reads the sessions with the given keys, and returns the IDs of those that it did not find live.
func scanSessions(r Registers, keys []string) (doubtful []string, err error) {
	below := keys[0][:len(keys[0])-1]
	pic, err := r.Scan(Range{Prefix: register.SessionPrefix, After: below, UpTo: keys[len(keys)-1], Keys: &keys, Values: true})
	if err != nil {
		return nil, unavailable("", err)
	}
	for _, key := range keys {
		if at, ok := pic.find(key); ok {
			if s, err := register.SessionOf(&pic.Keys[at].Value); err == nil && s.State == register.SessionLive {
				continue
			}
		}
		id, _ := register.ParseSessionKey(key)
		doubtful = append(doubtful, id)
	}
	return doubtful, nil
}

// Release releases or deletes a key, as the session specified, if the ended session still holds it. A
// pending transaction with an intent on the key is aborted after Config.Moment.
func (c *Coordinator) Release(r Registers, key, session string) error {
	_, err := c.Change(r, key, register.Change{Kind: register.Release, Holding: register.Holding{Session: session}})
	if err != nil {
		return unavailable(key, err)
	}
	return nil
}

// checkOrRelease returns holder, the session that holds a key about to be changed, if it is live. Otherwise
// it releases the key and returns "".
func (c *Coordinator) checkOrRelease(r Registers, key, holder string) (string, error) {
	if !holds(ruleAlive) {
		return holder, nil
	}
	alive, err := c.Alive(r, holder)
	if err != nil || alive {
		return holder, err
	}
	return "", c.Release(r, key, holder)
}
