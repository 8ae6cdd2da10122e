package apiserver

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// The daemon answers at real-time priority, ahead of the node's jobs and outside the control group of the user who
// asks. Each ordinary user therefore has a budget of CPU time, and waits when it is spent.
const (
	budgetShare = 10                     // A user may cause 1/budgetShare of one CPU's work.
	budgetBurst = 100 * time.Millisecond // budgetBurst is the CPU time that a user can save up.
	// turnLength is how long one piece of work keeps the user's next one from starting. Without turns, any number of
	// requests could start before the first is charged. A turn is short, because the work may wait for another node.
	turnLength = 5 * time.Millisecond
	// The HTTP server accepts a connection and parses a request before any meter runs, and never passes a malformed
	// request on. The user pays for that work with a fee for each read and for each byte.
	readFee = 100 * time.Microsecond
	byteFee = 100 * time.Nanosecond
	// A survey is a request that contacts many daemons. It costs the user a fee for each of them, from a separate budget
	// with the same share. Even if the user sends surveys on all nodes, each daemon then spends about one share. Each
	// route has its own budget, because otherwise one large survey would block small ones for a long time.
	surveyFee     = 500 * time.Microsecond
	surveyBurst   = 10              // surveyBurst is the number of surveys that a user can save up.
	surveyWaitMax = 2 * time.Second // A survey that would have to wait longer is refused.
)

// budget accounts for the CPU time of one user. Go cannot measure the CPU time of a goroutine, so the user is charged
// for all that the process uses while it works on at least one of the user's requests.
type budget struct {
	turn    chan struct{} // holds an element during a turn
	cpuTime func() time.Duration

	mu            sync.Mutex
	working       int                  // the number of requests that are being worked on
	charged       time.Duration        // the CPU time of the process when the user was last charged
	paidAt        time.Time            // when the user will have earned all that was charged
	surveysPaidAt map[string]time.Time // when the user will have earned the fees of all surveys, by path
}

func newBudget() *budget {
	return &budget{turn: make(chan struct{}, 1), cpuTime: processCPUTime, surveysPaidAt: map[string]time.Time{}}
}

func processCPUTime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t) // Every kernel has this clock.
	return time.Duration(t.Nano())
}

// charge brings the account up to date, and changes the number of requests that are being worked on. It returns how
// long the user must wait before further work, which is not positive if the budget suffices.
func (b *budget) charge(change int) (wait time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now, used := time.Now(), b.cpuTime()
	if b.paidAt.Before(now) {
		b.paidAt = now
	}
	if b.working > 0 {
		b.paidAt = b.paidAt.Add((used - b.charged) * budgetShare)
	}
	b.working, b.charged = b.working+change, used
	return b.paidAt.Sub(now) - budgetBurst*budgetShare
}

// pay charges a fee, and waits until the budget covers it.
func (b *budget) pay(fee time.Duration) {
	b.charge(0)
	b.mu.Lock()
	b.paidAt = b.paidAt.Add(fee * budgetShare)
	b.mu.Unlock()
	time.Sleep(b.charge(0))
}

// isFull reports whether the user has the whole budget, so that it need not be remembered.
func (b *budget) isFull() bool {
	isFull := b.charge(0) <= -budgetBurst*budgetShare
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, paidAt := range b.surveysPaidAt {
		isFull = isFull && !paidAt.After(time.Now())
	}
	return isFull
}

// reserveSurvey returns how long the user must wait before a survey of the given number of daemons. It charges the
// fee, unless the wait exceeds surveyWaitMax.
func (b *budget) reserveSurvey(path string, daemons int) (wait time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	debt := max(0, time.Until(b.surveysPaidAt[path]))
	spacing := time.Duration(daemons) * surveyFee * budgetShare
	if wait = debt - (surveyBurst-1)*spacing; wait <= surveyWaitMax {
		b.surveysPaidAt[path] = time.Now().Add(debt + spacing)
	}
	return wait
}

// meter charges the work for one connection to its user's budget. The methods of a nil meter do nothing.
type meter struct {
	budget *budget

	mu      sync.Mutex
	running bool
	endTurn func() // ends the connection's turn, unless it has ended already; may be nil
}

type meterKey struct{}

// meterOf returns the meter of a request, or nil if its user has no budget.
func meterOf(ctx context.Context) *meter {
	m, _ := ctx.Value(meterKey{}).(*meter)
	return m
}

// start waits for the user's turn and budget, and starts to charge. It returns false if ctx ends first.
func (m *meter) start(ctx context.Context) bool {
	if m == nil {
		return true
	}
	b := m.budget
	select {
	case b.turn <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	endTurn := sync.OnceFunc(func() { <-b.turn })
	for wait := b.charge(0); wait > 0; wait = b.charge(0) {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			endTurn()
			return false
		}
	}
	timer := time.AfterFunc(turnLength, endTurn)
	m.set(true, func() {
		timer.Stop()
		endTurn()
	})
	return true
}

// stop stops charging, and reports whether the meter was running.
func (m *meter) stop() bool { return m != nil && m.set(false, nil) }

// set starts or stops the meter, and returns its previous state. It ends the previous turn.
func (m *meter) set(running bool, endTurn func()) (was bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch was = m.running; {
	case running && !was:
		m.budget.charge(1)
	case was && !running:
		m.budget.charge(-1)
	}
	if m.endTurn != nil {
		m.endTurn()
	}
	m.running, m.endTurn = running, endTurn
	return was
}

// isIdle reports whether the connection has a budget, and no request of it is being worked on.
func (m *meter) isIdle() bool {
	if m == nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.running
}

// Read charges for the work that precedes a request's handler.
func (c *peerConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && c.meter.isIdle() {
		c.meter.budget.pay(readFee + time.Duration(n)*byteFee)
	}
	return n, err
}

// Write does not charge the time in which it waits for a slow client.
func (c *peerConn) Write(b []byte) (int, error) {
	if c.meter.stop() {
		defer c.meter.set(true, nil)
	}
	return c.Conn.Write(b)
}
