package slurm

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/BurntSushi/toml"

	"rollcall/view"
)

// LimitsPath is the default configuration file.
const LimitsPath = "/etc/rollcall/slurm.toml"

const limitsMax = 64 << 10 // bytes of the file

// Limits is the content of the configuration file.
type Limits struct {
	Most        Share          `toml:"most"`         // number of nodes that may be set DOWN within the window
	Within      time.Duration  `toml:"within"`       // length of the rate limit's window
	GracePeriod *time.Duration `toml:"grace_period"` // nil means the cluster's grace period
	StateDir    string         `toml:"state_dir"`    // directory that records which nodes were set DOWN
}

// Share is a number of nodes, or a part of all.
type Share struct {
	nodes, percent int
}

// of counts the nodes: a part of a few is at least one.
func (s Share) of(all int) int { return s.nodes + (all*s.percent+99)/100 }

// UnmarshalText reads a number, or one with a percent sign.
func (s *Share) UnmarshalText(b []byte) error {
	text, part := strings.CutSuffix(strings.TrimSpace(string(b)), "%")
	n, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil || n < 0 || part && n > 100 || n > 1<<20 {
		return fmt.Errorf("%.80q: give a number of nodes such as 32, or a part of all such as \"10%%\"", b)
	}
	*s = Share{nodes: n}
	if part {
		*s = Share{percent: n}
	}
	return nil
}

func defaultLimits() Limits {
	return Limits{Most: Share{percent: 10}, Within: 5 * time.Minute, StateDir: "/var/lib/rollcall-slurm"}
}

// ReadLimits reads the file; where there is none, a tenth may be set DOWN within five minutes.
func ReadLimits(path string) (Limits, error) {
	l := defaultLimits()
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return l, nil
	}
	if err != nil {
		return l, fmt.Errorf("read limits: %w", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, limitsMax+1))
	if err == nil && len(text) > limitsMax {
		err = fmt.Errorf("longer than %d bytes", limitsMax)
	}
	if err == nil {
		err = l.parse(text)
	}
	if err != nil {
		return l, fmt.Errorf("read limits: %s: %w", path, err)
	}
	return l, nil
}

func (l *Limits) parse(text []byte) error {
	meta, err := toml.Decode(string(text), l)
	if err != nil {
		return err
	}
	if unknown := meta.Undecoded(); len(unknown) > 0 {
		return fmt.Errorf("unknown key %.80q; the keys are most, within, grace_period and state_dir", unknown[0].String())
	}
	if l.Within <= 0 || l.Within > 24*time.Hour {
		return fmt.Errorf("within = %v: give a time up to a day, such as \"5m\"", l.Within)
	}
	if g := l.GracePeriod; g != nil && (*g < 0 || *g > view.MaxGracePeriod || *g != 0 && meta.Type("grace_period") != "String") {
		return fmt.Errorf("grace_period: give a time from 0 to %v with its unit, such as \"30s\"", view.MaxGracePeriod)
	}
	if !filepath.IsAbs(l.StateDir) {
		return fmt.Errorf("state_dir = %.80q: give an absolute path", l.StateDir)
	}
	return nil
}
