package statedir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/control"
)

// Memory is what the daemon knows that the next one of the same boot goes on with. None of it is needed to be safe. But
// where all daemons are started again at once, and none has the roster of the view that they decided, their cluster is
// lost. So where state_dir has no room for it, it is kept in the run directory.
type Memory struct {
	Held       [control.Places][]*control.Roster
	Departures []control.Departure
}

// Retry is how often a disk that takes nothing is tried again.
const Retry = time.Second

// Keeper holds what the daemon knows, and has it on disk soon.
type Keeper struct {
	Memory
	cfg     *config.Config
	log     zerolog.Logger
	unsaved chan Memory // the newest that is not on disk yet
}

// NewKeeper returns one that begins with m.
func NewKeeper(cfg *config.Config, log zerolog.Logger, m Memory) *Keeper {
	return &Keeper{Memory: m, cfg: cfg, log: log, unsaved: make(chan Memory, 1)}
}

// Remember has all of it saved soon.
func (k *Keeper) Remember() {
	select {
	case <-k.unsaved:
	default:
	}
	k.unsaved <- k.Memory
}

// Close ends Save.
func (k *Keeper) Close() { close(k.unsaved) }

// Forget has neither this daemon nor the next one go on with what the node was in its groups.
func (k *Keeper) Forget() {
	k.Memory = Memory{}
	k.Remember()
}

// Save keeps on disk what the next daemon is to know, until Close. What finds no room is tried again.
func (k *Keeper) Save() {
	failing := false
	for m, more := <-k.unsaved; more; {
		err := m.save(k.cfg)
		if err != nil && !failing {
			k.log.Warn().Err(err).Msg("a restarted daemon will have to ask for the roster, and show who left as gone")
		}
		again := (<-chan time.Time)(nil)
		if failing = err != nil; failing {
			again = time.After(Retry)
		}
		select {
		case newer, open := <-k.unsaved:
			m, more = newer, open
		case <-again:
		}
	}
}

// LoadMemory reads it, or as much as there is.
func LoadMemory(cfg *config.Config) Memory {
	dir := cfg.StateDir
	if _, err := os.Stat(filepath.Join(runDir(cfg), rostersFile)); err == nil {
		dir = runDir(cfg)
	}
	return Memory{loadRosters(dir), loadDepartures(dir)}
}

func (m *Memory) save(cfg *config.Config) error {
	run := runDir(cfg)
	full := m.saveIn(cfg.StateDir)
	if full != nil {
		if err := m.saveIn(run); err != nil {
			return errors.Join(full, err)
		}
		return nil
	}
	for _, file := range []string{rostersFile, departuresFile} { // what is older
		if err := os.Remove(filepath.Join(run, file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (m *Memory) saveIn(dir string) error {
	return errors.Join(saveRosters(dir, &m.Held), saveDepartures(dir, m.Departures))
}

// runDir is emptied by a reboot.
func runDir(cfg *config.Config) string { return filepath.Dir(cfg.Socket) }

// placeRosters is what the rosters' file has of one place.
type placeRosters struct {
	Place   control.Place     `json:"place"`
	Rosters []*control.Roster `json:"rosters"`
}

// loadRosters reads the rosters held last, or none: without them the daemon fetches what it needs.
func loadRosters(dir string) (held [control.Places][]*control.Roster) {
	b, err := Read(dir, rostersFile)
	if err == nil {
		held, err = parseRosters(b)
	}
	if err != nil {
		return [control.Places][]*control.Roster{}
	}
	return held
}

func parseRosters(b []byte) (held [control.Places][]*control.Roster, err error) {
	var l []placeRosters
	if err := strict(b, &l); err != nil {
		return held, err
	}
	for _, p := range l {
		if p.Place >= control.Places || held[p.Place] != nil || len(p.Rosters) > control.HeldRosters {
			return held, fmt.Errorf("%d rosters of place %d, at most %d of one of %d", len(p.Rosters), p.Place, control.HeldRosters, control.Places)
		}
		for _, r := range p.Rosters {
			if r == nil {
				return held, errors.New("no roster where one should be")
			}
			if err := r.Validate(); err != nil {
				return held, err
			}
		}
		held[p.Place] = p.Rosters
	}
	return held, nil
}

// saveRosters keeps what the registers hold until the host reboots, which is as long as it is
// of use.
func saveRosters(dir string, held *[control.Places][]*control.Roster) error {
	l := []placeRosters{}
	for p, rosters := range held {
		if len(rosters) > 0 {
			l = append(l, placeRosters{control.Place(p), rosters})
		}
	}
	if err := Save(dir, rostersFile, l); err != nil {
		return fmt.Errorf("save the rosters: %w", err)
	}
	return nil
}

// departures are those of one boot, by whose clock their times are.
type departures struct {
	Boot string              `json:"boot"`
	Of   []control.Departure `json:"departures"`
}

// BootID names the boot of this host.
var BootID = func() string {
	b, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(b))
}

// loadDepartures reads who was out of the group, or nothing: nodes that left are shown as gone then.
func loadDepartures(dir string) []control.Departure {
	b, err := Read(dir, departuresFile)
	var d departures
	if err != nil || strict(b, &d) != nil || d.Boot != BootID() || len(d.Of) > control.DeparturesMax {
		return nil
	}
	return d.Of
}

func saveDepartures(dir string, of []control.Departure) error {
	if err := Save(dir, departuresFile, departures{BootID(), of}); err != nil {
		return fmt.Errorf("save who left the group: %w", err)
	}
	return nil
}
