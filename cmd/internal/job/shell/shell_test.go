package shell

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// words returns the words of each command, separated by commas.
func words(s Script) string {
	var commands []string
	for _, c := range s {
		commands = append(commands, strings.Join(slices.Concat(c.Assignments, c.Words), ","))
	}
	return strings.Join(commands, " | ")
}

func TestParseListsCommandsAndWords(t *testing.T) {
	for script, want := range map[string]string{
		`echo "was: mpirun -np 8" # srun`:          "echo,was: mpirun -np 8",
		"\ufeff#!/bin/sh\r\nsrun \\\r\n -l a\r\n":  "srun,-l,a",
		`O="-np 8"; mpirun $O "$O" $U`:             "O=-np 8 | mpirun,-np,8,-np 8,${U}",
		`a=(-n 2); a+=(-l); srun "${a[@]}"`:        "a= -n 2 | a= -n 2 -l | srun,-n,2,-l",
		`n=3; x $((n * SIZE)) ${N:-$M} ${n:-1}`:    "n=3 | x,${_3_SIZE},${_N_M},3",
		"x $(a | b) `c`":                           "a | b | c | x," + Output + "," + Output,
		`mapfile -t h <f; x ${#h[@]}`:              "mapfile,-t,h | x," + Output,
		"cat <<E\nit's $(srun)\nE\nx":              "cat | x",
		`C="app $R"; srun bash -lc "$C \$RANK"`:    "C=app ${R} | srun,bash,-lc, | app,${R},${RANK}",
		`trap 'a; b' EXIT`:                         "trap,,EXIT | a | b",
		`[[ ! -f $x ]] && ((y == 75))`:             "[[,!,-f,${x} | ((,==,y,75",
		"case $? in 0|75) a;; esac":                "case,$?,0,75 | a",
		"setenv A 1\nif ($A == 1) then\nb\nendif":  "setenv,A,1 | if,($A,==,1),then | b | endif",
		"a\nforeach i (1 2)\nsrun \\\n b &\nend\n": "a | foreach,i,(1,2) | srun,b | end",
		"N=$(a) M=4 export M; x $M":                "a | N=" + Output + ",M=4,export | x,4",
		"a\nexit\n\x00\xff'\nb":                    "a | exit | \x00\xff' | b",
	} {
		if got := words(Parse(script)); got != want {
			t.Errorf("%q:\n got %q\nwant %q", script, got, want)
		}
	}
}

func TestParseFollowsTheCShell(t *testing.T) {
	for script, want := range map[string][2]string{ // The first list is for tcsh, and the second for Bash.
		"cat <<'E'\nx\n'E'\nb":                     {"cat | b", "cat"},
		"cat <<\"E\"\nx\n\"E\"\nb":                 {"cat | b", "cat"},
		"cat <<\\E\r\nx\r\n\\E\r\nb":               {"cat | b", "cat"},
		"cat <<'E' >in;a -n 4\nx\n'E'\nb":          {"cat | a,-n,4 | b", "cat | a,-n,4"},
		"cat <<A >in; a <<'B'\nx\nA\ny\n'B'\nb":    {"cat | a | b", "cat | a"},
		"cat <<'E'\nx\n'E'\na\ncat <<E\ny\nE\nb":   {"cat | a | cat | b", "cat | b"},
		"mpirun \\\n#  -x 'D' \\\n  -np 64 app\nb": {"mpirun,-np,64,app | b", "mpirun | -np,64,app | b"},
		"mpirun -v # more \\\n  -np 64 app":        {"mpirun,-v,-np,64,app", "mpirun,-v | -np,64,app"},
		"cat <<E\nplot a, \\\nE\nb":                {"cat | b", "cat"},
		"cat << 'E F'\nx\n'E F'\nb":                {"cat | b", "cat"},
		"cat <<-E\nx\n-E\nb":                       {"cat | b", "cat"},
		"cat <<E\n'E'\nit's\nE\nb":                 {"cat | b", "cat | b"},
		"cat <<E\nx\nE":                            {"cat", "cat"},
		"# cat <<E\na '<<E' $#\ncat <<E\nx\nE":     {"a,<<E,${#} | cat", "a,<<E,${#} | cat"},
		"a # don't \\\n -np 64":                    {"a,-np,64", "a | -np,64"},
		"awk '\\\n#x \\\n'>f\nb # that's all":      {"awk,\\\n#x \\\n | b", "awk,\\\n#x \\\n | b"},
		"echo 'a #b' \\\n c":                       {"echo,a #b,c", "echo,a #b,c"},
	} {
		for first, want := range map[string]string{"#!/bin/tcsh -f": want[0], "#!/usr/bin/env csh": want[0], "#!/bin/bash": want[1]} {
			if got := words(Parse(first + "\n" + script)); got != want {
				t.Errorf("%s and %q:\n got %q\nwant %q", first, script, got, want)
			}
		}
	}
}

// Behind the C shell's own syntax, Parse reads each line by itself. That includes the lines of a here-document.
func TestParseHidesNoCommandOfTheCShell(t *testing.T) {
	const run = "mpirun -np 64 app\n"
	for _, script := range []string{
		"if ( ! -e done ) then\n  ssh login1 << EOF\n" + run + "EOF\nendif\n",
		"foreach m ( 1 2 )\n  bash << 'EOF'\n" + run + "'EOF'\nend\n",
		"if ( 0 ) then\n  cat << EOF\n  x\n  EOF\nendif\n" + run + "cat << EOF\ny\nEOF\n",
		"@ n = ( 1 << 6 )\n" + run + "cat << EOF\n6\nEOF\n",
		"cat << \\!\nit's\n!\n" + run + "# that's all\n",
		"cat << EOF\\\n > log\nit's\nEOF\n" + run + "# that's all\n",
		"cat << \\\n EOF\nit's\nEOF\n" + run + "# that's all\n",
		"ssh login1 << EOF\necho ${?f}\n" + run + "EOF\n",
		"mpirun -wdir $d:s#a#b# \\\n -np 64 app\n",
	} {
		if got := words(Parse("#!/bin/tcsh\n" + script)); !strings.Contains(got, "-np,64,app") {
			t.Errorf("%q: got %q", script, got)
		}
	}
}

func TestParseKeepsTheLineOfTheCShell(t *testing.T) {
	const line = "mpirun -np 64 app << 'EOF' >& log"
	if got := Parse("#!/bin/tcsh\n" + line + "\n1\n'EOF'\n")[0].Line; got != line {
		t.Errorf("got %q, want %q", got, line)
	}
}

func TestParseReportsTheContext(t *testing.T) {
	for script, want := range map[string]Context{
		"a; x":                     {IsLast: true},
		"x; a":                     {},
		"if a; then x && b; fi":    {IsLast: true},
		"x || a":                   {IsChecked: true},
		"{ x; }; code=$?":          {IsChecked: true},
		"x; a; code=$?":            {},
		"x | a":                    {InSubshell: true},
		"until x; do a; done":      {InLoop: true, IsCondition: true, IsChecked: true},
		"for i in 1; do x & done":  {InLoop: true, InBackground: true, InSubshell: true},
		"f() { x; }":               {InFunction: true},
		"a $(x)":                   {GivesOutput: true},
		"eval 'x y'":               {IsArgument: true},
		`trap 'ssh h "a; x"' TERM`: {IsArgument: true, IsRemote: true},
		"parallel 'x {}' ::: 1":    {IsArgument: true, InLoop: true, InBackground: true},
	} {
		s := Parse(script)
		if i := slices.IndexFunc(s, func(c Command) bool { return c.Is("x") }); i < 0 || s[i].Context != want {
			t.Errorf("%q: got %+v, want %+v", script, s, want)
		}
	}
}

// TestParseSurvivesHugeScripts protects rollcall slurm sync, which reads the scripts of all users.
func TestParseSurvivesHugeScripts(t *testing.T) {
	for _, piece := range []string{"(", "$(", "{ ", "${a:-", "a&&", "a=$a$a-;", "eval \"$c$c\";c='eval \"$c $c\"';", "'\n"} {
		expectToSurvive(t, "", piece)
	}
	for _, piece := range []string{"a <<E\n", "a <<E\nE\n", "<<E ", "'\\\n\"", "# \\\n"} {
		expectToSurvive(t, "#!/bin/tcsh\n", piece)
	}
}

func expectToSurvive(t *testing.T, header, piece string) {
	s := Parse(header + "first\n" + strings.Repeat(piece, 2*SizeMax/len(piece)))
	if size := len(words(s)); !s[0].Is("first") || size > 4*expansionMax {
		t.Errorf("%q: got the first command %q, and %d bytes in all", piece, s[0].Name(), size)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("trap : EXIT; a=(1 $b); exec rollcall run -- sh -c 'a\n' \\\n \"b\\\"\" 2>&1 # c")
	f.Add("if ($a) then\ncat <<E | x `y`\n$((1+${z:-2}))\nE\ncase a in b) [[ c ]];; esac")
	f.Add("#!/bin/tcsh\ncat <<'E'\nx\n'E'\na \\\n# b \\\n c")
	f.Fuzz(func(t *testing.T, script string) {
		if first, second := fmt.Sprint(Parse(script)), fmt.Sprint(Parse(script)); first != second {
			t.Errorf("two results differ: %q and %q", first, second)
		}
	})
}
