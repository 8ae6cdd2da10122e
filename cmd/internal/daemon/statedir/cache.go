package statedir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// Cache is the protocol state that a restarted daemon reuses within the same boot. Safety does not depend on it, but
// availability does: if no daemon of a group has the roster of its view, the group has no valid view until it is
// re-formed. If state_dir is full, the cache is therefore written to the run directory.
type Cache struct {
	Held       [rules.Places][]*rules.Roster
	Departures []protocol.Departure
	// Founders is zero on a founder. It is the only part that still applies after a reboot.
	Founders record.FounderList
}

// CacheWriter holds the current Cache and writes it to disk in the background.
type CacheWriter struct {
	Cache
	*Writer[Cache]
}

// NewCacheWriter returns a CacheWriter that begins with the state that Recall has read into c.
func NewCacheWriter(cfg *config.Config, log zerolog.Logger, c *protocol.HostConfig) *CacheWriter {
	m := Cache{c.Held, c.Departures, c.LastFounders}
	return &CacheWriter{m, NewWriter(func(c Cache) error { return c.save(cfg) }, func(err error) {
		log.Warn().Err(err).Msg("failed to save the rosters; after a restart the daemon must fetch them, and will show nodes that left as gone")
	})}
}

// Schedule queues the current state for writing.
func (w *CacheWriter) Schedule() { w.Put(w.Cache) }

// Clear discards the rosters and the former members, in memory and on disk.
func (w *CacheWriter) Clear() {
	w.Cache = Cache{Founders: w.Founders}
	w.Schedule()
}

// LoadCache reads the cache. Parts that are missing or invalid are left empty.
func LoadCache(cfg *config.Config) Cache {
	dir := cfg.StateDir
	if _, err := os.Stat(filepath.Join(runDir(cfg), rostersFile)); err == nil {
		dir = runDir(cfg)
	}
	return Cache{loadRosters(dir), loadDepartures(dir), loadFounders(dir, cfg.Cluster)}
}

func (c *Cache) save(cfg *config.Config) error {
	run := runDir(cfg)
	full := c.saveIn(cfg.StateDir, cfg.Cluster)
	if full != nil {
		if err := c.saveIn(run, cfg.Cluster); err != nil {
			return errors.Join(full, err)
		}
		return nil
	}
	for _, file := range []string{rostersFile, departuresFile, foundersFile} { // These copies are now outdated.
		if err := os.Remove(filepath.Join(run, file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (c *Cache) saveIn(dir, cluster string) error {
	return errors.Join(saveFounders(dir, cluster, &c.Founders), saveRosters(dir, &c.Held), saveDepartures(dir, c.Departures))
}

// runDir returns the directory of the API socket, which a reboot empties.
func runDir(cfg *config.Config) string { return filepath.Dir(cfg.Socket) }

// placeRosters is an entry of rostersFile. It holds the rosters of one membership (rules.Place).
type placeRosters struct {
	Place   rules.Place     `json:"place"`
	Rosters []*rules.Roster `json:"rosters"`
}

// loadRosters returns the saved rosters, or none if they are unreadable. The daemon then fetches them from its peers.
func loadRosters(dir string) (held [rules.Places][]*rules.Roster) {
	b, err := Read(dir, rostersFile)
	if err == nil {
		held, err = parseRosters(b)
	}
	if err != nil {
		return [rules.Places][]*rules.Roster{}
	}
	return held
}

func parseRosters(b []byte) (held [rules.Places][]*rules.Roster, err error) {
	var l []placeRosters
	if err := decodeStrict(b, &l); err != nil {
		return held, err
	}
	for _, p := range l {
		if p.Place >= rules.Places || held[p.Place] != nil || len(p.Rosters) > rules.HeldRosters {
			return held, fmt.Errorf("invalid entry with %d rosters for place %d: want at most %d rosters, and each of the %d places only once",
				len(p.Rosters), p.Place, rules.HeldRosters, rules.Places)
		}
		for _, r := range p.Rosters {
			if r == nil {
				return held, errors.New("a roster is null")
			}
			if err := r.Validate(); err != nil {
				return held, err
			}
		}
		held[p.Place] = p.Rosters
	}
	return held, nil
}

// saveRosters writes the rosters. It does not sync, because they describe the registers, which a reboot clears anyway.
func saveRosters(dir string, held *[rules.Places][]*rules.Roster) error {
	l := []placeRosters{}
	for p, rosters := range held {
		if len(rosters) > 0 {
			l = append(l, placeRosters{rules.Place(p), rosters})
		}
	}
	if err := Save(dir, rostersFile, l); err != nil {
		return fmt.Errorf("save the rosters: %w", err)
	}
	return nil
}

// departures is the content of departuresFile. Its times use the boot clock, so it is valid only within one boot.
type departures struct {
	Boot string               `json:"boot"`
	Of   []protocol.Departure `json:"departures"`
}

// BootID returns the kernel's ID of the current boot. Tests replace it.
var BootID = sync.OnceValue(func() string {
	b, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(b))
})

// loadDepartures returns the saved former members, or nil if they are unreadable or from another boot. Nodes that left
// gracefully are then shown as gone.
func loadDepartures(dir string) []protocol.Departure {
	b, err := Read(dir, departuresFile)
	var d departures
	if err != nil || decodeStrict(b, &d) != nil || d.Boot != BootID() || len(d.Of) > protocol.DeparturesMax {
		return nil
	}
	return d.Of
}

// saveDepartures writes the former members.
func saveDepartures(dir string, of []protocol.Departure) error {
	if err := Save(dir, departuresFile, departures{BootID(), of}); err != nil {
		return fmt.Errorf("save the group's former members: %w", err)
	}
	return nil
}
