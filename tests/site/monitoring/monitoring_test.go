package monitoring

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// waitTimeout limits how long a test waits for an expected event.
const waitTimeout = 2 * time.Minute

// alerts and dashboard are the files that operators install.
const (
	alerts    = "../../../cmd/internal/packaging/monitoring/alerts.yml"
	dashboard = "../../../cmd/internal/packaging/monitoring/dashboard.json"
)

func TestMain(m *testing.M) { labtest.Main(m.Run) }

func promtool(t *testing.T, stdin string, args ...string) {
	t.Helper()
	c := exec.Command("promtool", args...)
	c.Stdin = strings.NewReader(stdin)
	if out, err := c.CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func TestAlerts(t *testing.T) {
	must.Suite(t, "site")
	promtool(t, "", "check", "rules", alerts)
	promtool(t, "", "test", "rules", "alerts.yml")
}

// queries returns the dashboard's queries for one cluster, by panel title. If the targets have their own cluster label,
// Prometheus renames Rollcall's label, and exported is its value.
func queries(t *testing.T, cluster, exported string) map[string][]string {
	t.Helper()
	text, err := os.ReadFile(dashboard)
	must.Do(t, err)
	var d struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	must.Do(t, json.Unmarshal(text, &d))
	of := map[string][]string{}
	for _, p := range d.Panels {
		for _, target := range p.Targets {
			of[p.Title] = append(of[p.Title],
				strings.NewReplacer("$cluster", cluster, "$exported_cluster", exported, "$__rate_interval", "30s").Replace(target.Expr))
		}
	}
	return of
}

// TestPrometheusScrapesCrash crashes a node while Prometheus scrapes the lab. The metrics must show the crash, an alert
// must become pending, and the dashboard's panels must have data.
func TestPrometheusScrapesCrash(t *testing.T) {
	must.Suite(t, "site")
	c := startCluster(t, cluster.Options{Nodes: 3, Interval: 20 * time.Millisecond})
	n01, err := c.Node("n01")
	must.Do(t, err)
	text, err := metricsOf(n01.Socket())
	must.Do(t, err)
	promtool(t, text, "check", "metrics")

	p := newPrometheus(t, c)
	p.start("")
	p.until(`count(rollcall_view_valid == 1)`, "3")
	if _, err := c.Crash("n03"); err != nil {
		t.Fatal(err)
	}
	p.until(`count(rollcall_member_state{node="n03",state="gone"})`, "1")
	p.until(`count(ALERTS{alertname="RollcallManyNodesMissing",alertstate="pending"})`, "1")
	for title, exprs := range queries(t, c.Options().Lab, "") {
		rare := title == "Nodes without a valid view" || title == "Frames that are not served" || strings.Contains(title, "irtual machines")
		for _, expr := range exprs {
			// A rate needs two samples, and a scrape that times out hides the target's series until the next scrape.
			must.Await(t, waitTimeout, fmt.Sprintf("panel %q has data for\n%s", title, expr), func() bool { return p.query(expr) != "" || rare })
		}
	}
}

// startCluster starts a cluster whose daemons serve metrics over HTTP.
func startCluster(t *testing.T, o cluster.Options) *cluster.Cluster {
	t.Helper()
	o.Extra += "\nhttp = \":7747\""
	c := labtest.Build(t, o)
	labtest.Start(t, c)
	return c
}

// metricsOf fetches a daemon's metrics over its API socket.
func metricsOf(socket string) (string, error) {
	return fetchMetrics(func() (net.Conn, error) { return net.DialTimeout("unix", socket, scrapeTimeout) })
}

// metricsAt fetches the metrics at an IP address from inside a node's namespace, so that a cut link does not matter.
func metricsAt(c *cluster.Cluster, node, address string) (string, error) {
	return fetchMetrics(func() (conn net.Conn, err error) {
		err = c.Network().Inside(node, func() error {
			conn, err = net.DialTimeout("tcp", address+":7747", time.Second)
			return err
		})
		return conn, err
	})
}

// fetchMetrics fetches a daemon's metrics over the connection that connect returns.
func fetchMetrics(connect func() (net.Conn, error)) (string, error) {
	dial := func(context.Context, string, string) (net.Conn, error) { return connect() }
	client := http.Client{Timeout: scrapeTimeout, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	answer, err := client.Get("http://localhost:7747/metrics")
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode != http.StatusOK {
		err = fmt.Errorf("get the metrics: %s", answer.Status)
	}
	return string(text), err
}

// scrapeTimeout is the default of Prometheus.
const scrapeTimeout = 10 * time.Second

// prometheus controls a Prometheus server in a namespace of the lab.
type prometheus struct {
	*testing.T
	cluster  *cluster.Cluster
	host     string // host is a node, or "router".
	port     int
	interval time.Duration // interval is the time between two scrapes, and between two evaluations of the rules.
}

// newPrometheus returns a server on n01 that reacts quickly. It does not start the server.
func newPrometheus(t *testing.T, c *cluster.Cluster) *prometheus {
	return &prometheus{T: t, cluster: c, host: "n01", port: 9090, interval: 500 * time.Millisecond}
}

// command returns a command that runs in the server's namespace.
func (p *prometheus) command(args ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", netlab.Namespace(p.cluster.Options().Lab, p.host)}, args...)...)
}

// start starts Prometheus with one target per node. If site is not empty, the targets get it as their cluster label.
func (p *prometheus) start(site string) {
	p.Helper()
	dir := p.TempDir()
	rules, err := filepath.Abs(alerts)
	must.Do(p, err)
	var targets []string
	for _, n := range p.cluster.Nodes() {
		labels := fmt.Sprintf(`instance: "%s:7747"`, n.Name)
		if site != "" {
			labels += ", cluster: " + site
		}
		targets = append(targets, fmt.Sprintf(`{targets: ["%s:7747"], labels: {%s}}`, n.IPv4, labels))
	}
	config := filepath.Join(dir, "prometheus.yml")
	text := fmt.Sprintf("global: {scrape_interval: %[1]dms, evaluation_interval: %[1]dms}\nrule_files: [%s]\n"+
		"scrape_configs: [{job_name: rollcall, static_configs: [%s]}]\n", p.interval.Milliseconds(), rules, strings.Join(targets, ", "))
	must.Do(p, os.WriteFile(config, []byte(text), 0o600))
	c := p.command("prometheus", "--config.file="+config, "--storage.tsdb.path="+filepath.Join(dir, "data"),
		fmt.Sprint("--web.listen-address=127.0.0.1:", p.port), "--log.level=warn")
	var output bytes.Buffer
	c.Stdout, c.Stderr = &output, &output
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // The server is killed when the thread that started it ends.
		err := c.Start()
		result <- err
		if err == nil {
			result <- c.Wait()
		}
	}()
	must.Do(p, <-result)
	p.Cleanup(func() {
		_ = c.Process.Signal(syscall.SIGTERM)
		<-result
		if p.Failed() {
			p.Logf("output of prometheus:\n%s", output.String())
		}
	})
}

// tryQuery runs an instant query and returns one line per series.
func (p *prometheus) tryQuery(expr string) (string, error) {
	out, err := p.command("promtool", "query", "instant", fmt.Sprint("http://127.0.0.1:", p.port), expr).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (p *prometheus) query(expr string) string {
	p.Helper()
	answer, err := p.tryQuery(expr)
	if err != nil {
		p.Fatalf("%s: %v: %s", expr, err, answer)
	}
	return answer
}

// until waits until a query returns a single series with the wanted value.
func (p *prometheus) until(expr, want string) {
	p.Helper()
	labtest.Poll(p, waitTimeout, expr+" is "+want, func() string {
		answer, err := p.tryQuery(expr)
		if err == nil && strings.HasPrefix(answer, "{} => "+want+" @") {
			return ""
		}
		return fmt.Sprintf("the last result was %q, %v", answer, err)
	})
}
