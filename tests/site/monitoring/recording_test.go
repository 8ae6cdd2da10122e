package monitoring

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
)

// scrapeIntervals are a common setting, and the default of Prometheus.
var scrapeIntervals = []time.Duration{15 * time.Second, time.Minute}

const (
	pollInterval = time.Second     // pollInterval is the real time between two moments of a recording.
	replayStep   = 5 * time.Second // replayStep is the replayed time between them, which prolongs every transition.
)

// samples holds the result of a scrape. A key is the name of a series with its labels.
type samples map[string]float64

// moment holds the samples of all nodes at one time. They are nil for a target that did not answer.
type moment struct {
	at    time.Time
	nodes map[string]samples
	lasts time.Duration // lasts is the time for which a replay shows these samples.
}

// target is a daemon that a recording scrapes.
type target struct {
	name         string
	via, address string // The scrape connects from the node via to this IP address.
}

// recording collects the metrics of real daemons, and replays them through the unchanged rules with promtool. The
// replay can hold a state for minutes without waiting for them.
type recording struct {
	*testing.T
	cluster *cluster.Cluster
	rules   string // rules is the text of the rules, which selects the metrics to keep.
	stop    func()

	mu      sync.Mutex
	moments []moment
	targets []target
}

// record starts a recording.
func record(t *testing.T, c *cluster.Cluster) *recording {
	t.Helper()
	rules, err := os.ReadFile(alerts)
	must.Do(t, err)
	r := &recording{T: t, cluster: c, rules: string(rules)}
	for _, name := range c.Names() {
		r.addTarget(target{name, name, "127.0.0.1"})
	}
	ctx, cancel := context.WithCancel(t.Context())
	var poller sync.WaitGroup
	poller.Go(func() {
		for cluster.Sleep(ctx, pollInterval) == nil {
			r.hold(replayStep)
		}
	})
	r.stop = func() { cancel(); poller.Wait() }
	t.Cleanup(r.stop)
	return r
}

func (r *recording) addTarget(t target) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.targets = append(r.targets, t)
}

// hold records the current state for a replayed time. The targets are scraped one after another, so a long hold repeats
// that while their epochs change. The replay would otherwise show a node as behind for minutes.
func (r *recording) hold(d time.Duration) {
	const scrapesMax, spreadTime = 10, 200 * time.Millisecond // An epoch reaches all nodes within two heartbeats.
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.now()
	for i := 1; i < scrapesMax && d > replayStep; i++ {
		before := m
		time.Sleep(spreadTime)
		if m = r.now(); maps.Equal(m.epochs(), before.epochs()) {
			break
		}
	}
	m.lasts = d
	r.moments = append(r.moments, m)
}

func (r *recording) now() moment {
	m := moment{at: time.Now(), nodes: map[string]samples{}}
	for _, t := range r.targets {
		m.nodes[t.name] = nil
		if text, err := metricsAt(r.cluster, t.via, t.address); err == nil {
			m.nodes[t.name] = r.parse(text)
		}
	}
	return m
}

// epochs returns the epoch of each target that has a view.
func (m moment) epochs() map[string]float64 {
	epochs := map[string]float64{}
	for name, all := range m.nodes {
		for series, value := range all {
			if strings.HasPrefix(series, "rollcall_view_epoch{") {
				epochs[name] = value
			}
		}
	}
	return epochs
}

// parse returns the samples that the rules may use.
func (r *recording) parse(text string) samples {
	all := samples{}
	for line := range strings.Lines(text) {
		if name, _, _ := strings.Cut(line, "{"); !strings.HasPrefix(name, "rollcall_") || !strings.Contains(r.rules, name) {
			continue
		}
		end := strings.LastIndex(line, " ")
		value, err := strconv.ParseFloat(strings.TrimSpace(line[end:]), 64)
		if err != nil {
			r.Errorf("parse the sample %q: %v", line, err)
		}
		all[line[:end]] = value
	}
	return all
}

// expectAlerts ends the recording, and replays it at each scrape interval. Exactly one alert of each name must fire.
func (r *recording) expectAlerts(names ...string) {
	r.Helper()
	r.stop()
	var length time.Duration
	for _, m := range r.moments {
		length += m.lasts
	}
	var want []object
	for _, name := range names {
		want = append(want, object{"labels": fmt.Sprintf("{alertname=%q}", name), "value": 1})
	}
	r.replay(object{"expr": firedWithin(length), "eval_time": length.String(), "exp_samples": want})
}

// object is a part of a test file for promtool.
type object = map[string]any

// replay runs promtool's tests of expressions on the moments, at each scrape interval.
func (r *recording) replay(tests ...object) {
	r.Helper()
	rules, err := filepath.Abs(alerts)
	must.Do(r, err)
	for _, interval := range scrapeIntervals {
		var input []object
		for i, t := range r.targets {
			steps := int(interval / replayStep)
			for series, values := range r.scrape(t.name, steps, 5*i%steps) { // The factor spreads neighbors over the interval.
				input = append(input, object{"series": series, "values": values})
			}
		}
		// YAML includes JSON.
		text, err := json.Marshal(object{"rule_files": []string{rules}, "evaluation_interval": interval.String(), "tests": []object{{
			"name": fmt.Sprint("a scrape every ", interval), "interval": replayStep.String(), "input_series": input,
			"promql_expr_test": tests,
		}}})
		must.Do(r, err)
		file := filepath.Join(r.TempDir(), fmt.Sprintf("every-%v.yml", interval))
		must.Do(r, os.WriteFile(file, text, 0o600))
		promtool(r.T, "", "test", "rules", file)
	}
}

// firedWithin returns a query that counts the alerts of each name that have fired within a time.
func firedWithin(d time.Duration) string {
	return fmt.Sprintf(`count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[%.0fs]))`, d.Seconds())
}

// scrape returns the series of a node in promtool's notation, as Prometheus would store them if it scraped the node
// once in a number of steps, starting at the step first.
func (r *recording) scrape(node string, steps, first int) map[string]string {
	scrapes := r.samplesAt(node, steps, first)
	keys := samples{}
	for _, s := range scrapes {
		maps.Copy(keys, s)
	}
	all := map[string]string{}
	for key := range keys {
		values, existed := slices.Repeat([]string{"_"}, len(scrapes)*steps), false
		for i, s := range scrapes {
			value, exists := s[key]
			if exists {
				values[first+i*steps] = strconv.FormatFloat(value, 'f', -1, 64)
			} else if existed {
				values[first+i*steps] = "stale"
			}
			existed = exists
		}
		all[strings.Replace(key, "{", fmt.Sprintf(`{job="rollcall",instance="%s:7747",`, node), 1)] = strings.Join(values, " ")
	}
	return all
}

// samplesAt returns the results of the scrapes that scrape describes. Timestamps are moved to the replayed time.
func (r *recording) samplesAt(node string, steps, first int) (scrapes []samples) {
	step := 0
	for _, m := range r.moments {
		s := samples{}
		if _, isTarget := m.nodes[node]; isTarget {
			s["up{}"] = 0
		}
		for key, value := range m.nodes[node] {
			if strings.Contains(key, "_timestamp_seconds{") && value != 0 {
				value += float64(step)*replayStep.Seconds() - float64(m.at.Unix())
			}
			s[key], s["up{}"] = value, 1
		}
		for end := step + int(m.lasts/replayStep); step < end; step++ {
			if step%steps == first {
				scrapes = append(scrapes, s)
			}
		}
	}
	return scrapes
}
