package launch

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// option is one option of a launcher.
type option struct {
	name  string   // name has no leading dashes, and has dashes in place of underscores.
	value string   // value is the first value, if the option has one.
	words []string // words holds the option as the user wrote it.
}

type options []option

// find returns the last option with one of the names, or nil.
func (list options) find(names ...string) *option {
	for i, o := range slices.Backward(list) {
		if slices.Contains(names, o.name) {
			return &list[i]
		}
	}
	return nil
}

// without returns the words of all options except those with the given names.
func (list options) without(names ...string) (words []string) {
	for _, o := range list {
		if !slices.Contains(names, o.name) {
			words = append(words, o.words...)
		}
	}
	return words
}

// syntax describes the options of a launcher. The program's name ends the options, so a launcher's line can be read
// only if it is known how many words follow each option.
type syntax struct {
	values map[string]int // values maps the name of an option to the number of words that follow it.
	// isGetopt is true if a single dash starts a group of letters, and if a long name may be abbreviated.
	isGetopt bool
}

// attached marks an option whose value is optional, and must therefore be in the same word.
const attached = -1

// newSyntax takes, for each number of values, a list of names that are separated by white space.
func newSyntax(isGetopt bool, names map[int]string) *syntax {
	s := &syntax{values: map[string]int{}, isGetopt: isGetopt}
	for n, list := range names {
		for name := range strings.FieldsSeq(list) {
			s.values[name] = n
		}
	}
	return s
}

// split separates the options from the program and its arguments.
func (s *syntax) split(args []string) (list options, program []string, err error) {
	for len(args) > 0 && len(args[0]) > 1 && args[0][0] == '-' {
		if args[0] == "--" {
			args = args[1:]
			break
		}
		var o option
		if s.isGetopt && args[0][1] != '-' {
			o, args, err = s.cutLetter(args)
		} else {
			o, args, err = s.cutWord(args)
		}
		if err != nil {
			return nil, nil, err
		}
		list = append(list, o)
	}
	if len(args) == 0 {
		return nil, nil, errors.New("it names no program")
	}
	return list, args, nil
}

// cutLetter reads the first option of a group such as -lN2.
func (s *syntax) cutLetter(args []string) (option, []string, error) {
	name, tail := args[0][1:2], args[0][2:]
	switch n, known := s.values[name]; {
	case !known:
		return option{}, nil, fmt.Errorf("the option -%s is not known", name)
	case tail == "":
		return cutValues(name, max(n, 0), args)
	case n == 0:
		return option{name: name, words: []string{"-" + name}}, append([]string{"-" + tail}, args[1:]...), nil
	}
	return option{name, tail, args[:1]}, args[1:], nil
}

// cutWord reads an option that has a word to itself. An unknown option is accepted if its value is attached.
func (s *syntax) cutWord(args []string) (option, []string, error) {
	written, value, hasValue := strings.Cut(args[0], "=")
	name := s.complete(strings.ReplaceAll(strings.TrimLeft(written, "-"), "_", "-"))
	n, known := s.values[name]
	switch {
	case hasValue:
		return option{name, value, args[:1]}, args[1:], nil
	case !known:
		return option{}, nil, fmt.Errorf("the option %s is not known; if it has a value, write %[1]s=VALUE", written)
	case n == 2 && len(args) > 1 && strings.Contains(args[1], "="): // MPICH also accepts -genv NAME=VALUE.
		n = 1
	}
	return cutValues(name, max(n, 0), args)
}

func cutValues(name string, n int, args []string) (option, []string, error) {
	if len(args) <= n {
		return option{}, nil, fmt.Errorf("the option %s lacks its value", args[0])
	}
	o := option{name: name, words: args[:n+1]}
	if n > 0 {
		o.value = args[1]
	}
	return o, args[n+1:], nil
}

// complete returns the name that an abbreviation stands for. It returns other names unchanged.
func (s *syntax) complete(name string) string {
	if _, known := s.values[name]; known || !s.isGetopt {
		return name
	}
	var matches []string
	for full := range s.values {
		if strings.HasPrefix(full, name) {
			matches = append(matches, full)
		}
	}
	if len(matches) == 1 {
		return matches[0]
	}
	return name
}
