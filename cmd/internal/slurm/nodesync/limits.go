package nodesync

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/BurntSushi/toml"

	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/host/textfile"
	"rollcall/view"
)

// LimitsPath is the default configuration file.
const LimitsPath = "/etc/rollcall/slurm.toml"

const limitsMax = 64 << 10 // limitsMax is the maximum size of the file in bytes.

// Limits holds the settings of slurm.toml.
type Limits struct {
	// Max is the number of nodes that may be set DOWN within the window.
	Max    Share         `toml:"most"`
	Window time.Duration `toml:"within"` // Window is the length of the rate limit's window.
	// GracePeriod is the time after which a lost node is set DOWN despite its jobs. It is nil to leave that to Slurm.
	GracePeriod *time.Duration `toml:"grace_period"`
	// StateDir is the directory that records which nodes were set DOWN.
	StateDir string `toml:"state_dir"`

	DrainDegraded bool          `toml:"drain_degraded"` // DrainDegraded turns the draining of degraded nodes on.
	DrainDelay    time.Duration `toml:"drain_delay"`    // DrainDelay is the age at which a finding drains its node.
	ResumeDelay   time.Duration `toml:"resume_delay"`   // ResumeDelay is the time without a finding that ends a drain.
}

// Share is a number of nodes or a percentage of all nodes.
type Share struct {
	nodes, percent int
}

// of returns the share as a number of nodes. It rounds a percentage up.
func (s Share) of(all int) int { return s.nodes + (all*s.percent+99)/100 }

// UnmarshalText parses a number, optionally followed by a percent sign.
func (s *Share) UnmarshalText(b []byte) error {
	text, part := strings.CutSuffix(strings.TrimSpace(string(b)), "%")
	n, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil || n < 0 || part && n > 100 || n > 1<<20 {
		return fmt.Errorf("%.80q: give a number of nodes such as 32, or a percentage such as \"10%%\"", b)
	}
	*s = Share{nodes: n}
	if part {
		*s = Share{percent: n}
	}
	return nil
}

func defaultLimits() Limits {
	return Limits{
		Max: Share{percent: 10}, Window: 5 * time.Minute, StateDir: "/var/lib/rollcall-slurm",
		DrainDelay: 30 * time.Second, ResumeDelay: 2 * time.Minute,
	}
}

// ReadLimits reads slurm.toml. If the file does not exist, it returns the defaults.
func ReadLimits(path string) (Limits, error) {
	l := defaultLimits()
	text, err := disk.ReadAtMost(path, limitsMax)
	if errors.Is(err, fs.ErrNotExist) {
		return l, nil
	}
	if err != nil {
		return l, fmt.Errorf("read limits: %w", err)
	}
	if err := l.parse(text); err != nil {
		return l, fmt.Errorf("read limits: %s: %w", path, err)
	}
	return l, nil
}

func (l *Limits) parse(text []byte) error {
	meta, err := toml.Decode(string(textfile.Decode(text)), l)
	if err != nil {
		return err
	}
	if unknown := meta.Undecoded(); len(unknown) > 0 {
		return fmt.Errorf("unknown key %.80q; the keys are most, within, grace_period, state_dir, drain_degraded, drain_delay and resume_delay",
			unknown[0].String())
	}
	if l.Window <= 0 || l.Window > 24*time.Hour {
		return fmt.Errorf("within = %v: give a duration of up to a day, such as \"5m\"", l.Window)
	}
	if g := l.GracePeriod; g != nil && (*g < 0 || *g > view.MaxGracePeriod || *g != 0 && meta.Type("grace_period") != "String") {
		return fmt.Errorf("grace_period: give a duration from 0 to %v with its unit, such as \"30s\"", view.MaxGracePeriod)
	}
	for key, delay := range map[string]time.Duration{"drain_delay": l.DrainDelay, "resume_delay": l.ResumeDelay} {
		if delay < 0 || delay > 24*time.Hour || delay != 0 && meta.Type(key) == "Integer" {
			return fmt.Errorf("%s: give a duration of up to a day with its unit, such as \"2m\"", key)
		}
	}
	if !filepath.IsAbs(l.StateDir) {
		return fmt.Errorf("state_dir = %.80q: give an absolute path", l.StateDir)
	}
	return nil
}
