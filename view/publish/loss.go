package publish

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
)

// ErrUnknownNode means that a name belongs to no node that has ever been a member of the cluster.
var ErrUnknownNode = errors.New("unknown node")

// WaitLost blocks until at least one node of a hostlist is lost, and returns the lost nodes under the names that the
// caller gave. A node is lost if it has rebooted, or if it has been out of the view for the grace period and does not
// answer. Unlike Reader.Gone, that is a safe reason to give a node up. Only the time after the call counts.
//
// An empty socket selects the same one as for Open. If a name belongs to no node, the error wraps ErrUnknownNode.
//
// WaitLost runs the command rollcall, which must be in PATH, so that programs follow the same rule as `rollcall run`.
func WaitLost(ctx context.Context, socket, nodeset string) ([]string, error) {
	cmd := exec.CommandContext(ctx, "rollcall", "report-loss", "--socket="+socketOrDefault(socket), "--", nodeset)
	input, err := cmd.StdinPipe() // The command ends when this pipe closes, even if the program crashes.
	if err != nil {
		return nil, fmt.Errorf("wait for a lost node: %w", err)
	}
	output, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("wait for a lost node: %w", err)
	}
	defer func() { _, _ = input.Close(), cmd.Wait() }() // The output has the result.
	for lines := bufio.NewReader(output); ; {
		line, err := lines.ReadString('\n')
		switch word, rest, _ := strings.Cut(strings.TrimSpace(line), " "); {
		case err != nil:
			err = cmp.Or(ctx.Err(), errors.New("rollcall has exited; it must have version 0.6 or later"))
			return nil, fmt.Errorf("wait for a lost node: %w", err)
		case word == "lost":
			return strings.Split(rest, ","), nil
		case word == "unknown":
			return nil, fmt.Errorf("wait for a lost node: %w: %s", ErrUnknownNode, rest)
		case word == "error":
			return nil, fmt.Errorf("wait for a lost node: %s", rest)
		}
	}
}

// contains reports whether the view has a member with the given name. The name may also have capital letters or further
// domain labels, as the host names do that MPI libraries report.
func (s *snapshot) contains(name string) bool {
	for {
		if _, ok := s.index[name]; ok {
			return true
		}
		if _, ok := s.index[strings.ToLower(name)]; ok {
			return true
		}
		dot := strings.LastIndexByte(name, '.')
		if dot < 0 {
			return false
		}
		name = name[:dot]
	}
}
