package statuspage

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/view"
)

// behindNginx starts nginx with default settings as a reverse proxy under /rollcall/, and returns that address.
func behindNginx(t *testing.T, daemon string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	at := l.Addr().String()
	l.Close()
	dir := t.TempDir()
	config := filepath.Join(dir, "nginx.conf")
	text := fmt.Sprintf(`daemon off; master_process off; pid %s/pid; error_log stderr; events {}
http { access_log off; server { listen %s; location /rollcall/ { proxy_pass http://%s/; } } }`, dir, at, daemon)
	must.Do(t, os.WriteFile(config, []byte(text), 0o600))
	nginx := exec.Command("nginx", "-c", config)
	var output bytes.Buffer
	nginx.Stdout, nginx.Stderr = &output, &output
	nginx.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must.Do(t, nginx.Start())
	t.Cleanup(func() {
		_ = nginx.Process.Signal(syscall.SIGTERM)
		_ = nginx.Wait()
		if t.Failed() {
			t.Logf("output of nginx:\n%s", output.String())
		}
	})
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		c, err := net.Dial("tcp", at)
		if err == nil {
			c.Close()
			return at + "/rollcall"
		}
		if time.Since(began) > 20*time.Second {
			t.Fatal(err)
		}
	}
}

// TestPageBehindNginx checks that a crash appears promptly through a reverse proxy, and that the page reports a daemon
// that is down while nginx is up.
func TestPageBehindNginx(t *testing.T) {
	must.Suite(t, "site")
	c := NewCluster("tofu", Racks(1, 8))
	daemon, stop := serve(t, c.Handler(), "")
	b := open(t, behindNginx(t, daemon), 1280, 800)
	b.waitForText("#headline", "8 of 8 nodes here")
	c.Set(view.Gone, "5 rounds unanswered", "cn00005")
	b.waitForText("#headline", "7 of 8 nodes here")
	stop()
	b.waitForText("#headline", "No answer")
	b.waitForText("#view", "Bad Gateway")
	if output := value[string](b, "document.getElementById('view').innerText"); len(output) > 200 {
		t.Errorf("the error text is too long: %q", output)
	}
}
