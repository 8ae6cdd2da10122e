package config

import (
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rollcall/cmd/internal/host/cpuset"
)

// key declares one key of the TOML table that is stored in a T. The declarations are in reference.go.
type key[T any] struct {
	Name string

	// Usage is the help text of the key's flag, in which back quotes mark the placeholder for the value. Only
	// top-level keys have flags.
	Usage string

	field[T]

	// initial is the default. fmt.Sprint must print it in the syntax of the key. If it is nil, the field starts with its
	// zero value.
	initial any

	// doc needs only its Text. Its other fields override what the reference derives from field and initial.
	doc KeyDoc
}

// Key is a top-level key. rollcalld has a flag of the same name for each, with dashes for underscores.
type Key = key[Config]

// Default returns the key's default in the syntax of its flag. It is empty if there is no default, or if the default
// depends on other keys or on the host.
func (k *key[T]) Default() string { return k.show(defaultsOf([]key[T]{*k})) }

// Value returns the key's value in t, in the syntax of its flag.
func (k *key[T]) Value(t *T) string { return k.show(t) }

// defaultsOf returns a T in which the keys have their defaults. It panics if a key rejects its own default.
func defaultsOf[T any](keys []key[T]) *T {
	t := new(T)
	for _, k := range keys {
		if k.initial == nil {
			continue
		}
		if err := k.set(t, fmt.Sprint(k.initial)); err != nil {
			panic(fmt.Sprintf("set the default of key %s: %v", k.Name, err))
		}
	}
	return t
}

// checkKeys calls report for each key whose value in t fails the check of its field.
func checkKeys[T any](keys []key[T], t *T, report func(key, format string, args ...any)) {
	for _, k := range keys {
		if k.check == nil || k.show(t) == "" {
			continue
		}
		if err := k.check(k.show(t)); err != nil {
			report(k.Name, "%v", err)
		}
	}
}

// field parses and formats one setting of a T.
type field[T any] struct {
	kind kind
	set  func(*T, string) error
	show func(*T) string

	// check, if not nil, validates a value that is not empty. Unlike an error from set, its error does not prevent the
	// validation of the other keys. Rules that involve several keys are in check.go.
	check func(string) error

	// typeName and limits describe the valid values in the reference. They are empty if kind says everything.
	typeName, limits string
}

// kind is the TOML type of a key.
type kind uint8

const (
	text   kind = iota
	number      // A TOML integer.
	list        // An array of strings, which set receives separated by commas.
)

var kindNames = [...]string{"a string in quotes", "an integer", "an array of strings"}

func stringField[T any](at func(*T) *string) field[T] {
	set := func(t *T, s string) error {
		if s == "" {
			return errors.New("empty; remove the key or give it a value")
		}
		*at(t) = s
		return nil
	}
	return field[T]{set: set, show: func(t *T) string { return *at(t) }}
}

// choiceField is a string that must be one of at least two allowed values.
func choiceField[T any](at func(*T) *string, allowed ...string) field[T] {
	f, last := stringField(at), len(allowed)-1
	f.limits = "`" + strings.Join(allowed[:last], "`, `") + "` or `" + allowed[last] + "`"
	f.check = func(value string) error {
		if !slices.Contains(allowed, value) {
			return fmt.Errorf("invalid value %.80q; use one of %s", value, strings.Join(allowed, ", "))
		}
		return nil
	}
	return f
}

// pathField is a string that must be an absolute path.
func pathField[T any](at func(*T) *string) field[T] {
	f := stringField(at)
	f.typeName, f.check = "absolute path", checkAbsolute
	return f
}

func checkAbsolute(path string) error {
	if !filepath.IsAbs(path) || strings.ContainsRune(path, 0) {
		return fmt.Errorf("%.80q is not an absolute path", path)
	}
	return nil
}

func listField(at func(*Config) *[]string) field[Config] {
	set := func(c *Config, s string) error {
		if s == "" {
			return errors.New("empty; remove the key or give it a value")
		}
		*at(c) = strings.Split(s, ",")
		return nil
	}
	return field[Config]{kind: list, set: set, show: func(c *Config) string { return strings.Join(*at(c), ",") }}
}

func durationField[T any](at func(*T) *time.Duration, lo, hi time.Duration) field[T] {
	set := func(t *T, s string) error {
		d, err := time.ParseDuration(s)
		if err != nil {
			return fmt.Errorf("bad duration %.80q; write for example 10ms, 2.5s or 1m", s)
		}
		switch {
		case d < lo || d > hi:
			return fmt.Errorf("%v is out of range; use %v to %v", d, lo, hi)
		case d%time.Microsecond != 0:
			return fmt.Errorf("%v is not a whole number of microseconds", d)
		}
		*at(t) = d
		return nil
	}
	show := func(t *T) string { return unlessZero(*at(t)) }
	return field[T]{set: set, show: show, typeName: "duration", limits: formatDuration(lo) + " to " + formatDuration(hi)}
}

func integerField[T any, N int | uint8 | uint16](at func(*T) *N, lo, hi int64) field[T] {
	set := func(t *T, s string) error {
		n, err := strconv.ParseInt(s, 0, 64)
		if err != nil {
			return fmt.Errorf("bad integer %.80q", s)
		}
		if n < lo || n > hi {
			return fmt.Errorf("%s is out of range; use %d to %d", s, lo, hi)
		}
		*at(t) = N(n)
		return nil
	}
	return field[T]{kind: number, set: set, show: func(t *T) string { return unlessZero(*at(t)) }, limits: fmt.Sprintf("%d to %d", lo, hi)}
}

// etherTypeField is an integer that is shown in hexadecimal.
func etherTypeField() field[Config] {
	f := integerField(func(c *Config) *uint16 { return &c.EtherType }, 0x600, 0xffff)
	f.show = func(c *Config) string { return fmt.Sprintf("%#x", c.EtherType) }
	return f
}

// unlessZero formats a number, or returns "" if it is zero and therefore unset.
func unlessZero[N comparable](n N) string {
	if n == *new(N) {
		return ""
	}
	return fmt.Sprint(n)
}

func setCPUs(c *Config, s string) (err error) {
	if s == "" {
		return errors.New("empty; remove the key or give it a value")
	}
	c.CPUs, err = cpuset.Parse(s)
	return err
}

func showAddresses(c *Config) string {
	list := make([]string, len(c.Addresses))
	for i, a := range c.Addresses {
		list[i] = a.String()
	}
	return strings.Join(list, ",")
}

func setAddresses(c *Config, s string) error {
	c.Addresses = nil
	for one := range strings.SplitSeq(s, ",") {
		a, err := netip.ParseAddr(strings.TrimSpace(one))
		if err != nil || a.Zone() != "" || a.IsUnspecified() || a.IsMulticast() {
			return fmt.Errorf("bad address %.80q; give an address of the interface, without its prefix length", one)
		}
		c.Addresses = append(c.Addresses, a.Unmap())
	}
	return nil
}
