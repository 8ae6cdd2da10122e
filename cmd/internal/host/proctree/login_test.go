package proctree

import (
	"net"
	"os/exec"
	"testing"
)

func TestSessionBeginsAtClientOfRemoteShell(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	socket, _ := conn.(*net.TCPConn).File()
	defer socket.Close()
	for want, cmd := range map[string]*exec.Cmd{
		"192.0.2.7:40000":  {Env: []string{"SSH_CONNECTION=::ffff:192.0.2.7 40000 192.0.2.8 22"}},
		l.Addr().String():  {Env: []string{}, Stdout: socket},
		"invalid AddrPort": {Env: []string{}},
	} {
		cmd.Path, cmd.Args = "/bin/sh", []string{"sh", "-c", "(echo >&2); read line"}
		input, _ := cmd.StdinPipe()
		ready, _ := cmd.StderrPipe()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		_, _ = ready.Read(make([]byte, 1))
		if p := Process(cmd.Process.Pid); p.Session().From.String() != want || !p.IsYounger() {
			t.Errorf("got %v instead of %s, or the process counts as older than its parent", p.Session(), want)
		}
		if open := Connections([]Process{Process(cmd.Process.Pid)}); cmd.Stdout != nil && (len(open) != 1 || open[0].To.String() != want) {
			t.Errorf("got the connections %v instead of one to %s", open, want)
		}
		input.Close()
		_ = cmd.Wait()
	}
}

func FuzzSocketTable(f *testing.F) {
	f.Add("0: 0100007F:1F90 0200007F:9C40 01 0:0 0:0 0 0 0 77 1\n")
	f.Fuzz(func(_ *testing.T, table string) { parseSockets(table) })
}
