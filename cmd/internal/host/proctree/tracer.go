package proctree

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	baseOptions   = unix.PTRACE_O_TRACESYSGOOD | unix.PTRACE_O_TRACEEXEC | unix.PTRACE_O_TRACECLONE
	followOptions = baseOptions | unix.PTRACE_O_TRACEFORK | unix.PTRACE_O_TRACEVFORK
	awaitOptions  = baseOptions | unix.PTRACE_O_TRACEEXIT

	// callStop is the stop signal at the entry and at the exit of a system call.
	callStop = unix.SIGTRAP | 0x80

	// The kernel denies a traced process the privileges of a program such as sudo, so the tracer lets a process go before
	// it executes such a program. Inspecting all system calls for that would slow the process down. The tracer inspects
	// the first callsOfChild calls after a fork, and the first callsOfRelay calls of a command such as `env sudo`.
	callsOfChild = 64
	callsOfRelay = 1024
	// A signal that sigwait(3) accepts causes no stop. The tracer therefore inspects the first callsOfThread system calls
	// of each thread of an awaited process, and as many after each such wait.
	callsOfThread = 32
)

// endingSignals lists the signals that ask a program to end or to save its state.
var endingSignals = []syscall.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2}

// tracer is the state of a trace. It belongs to one goroutine, because all requests for a traced process must come from
// one thread. While it exists, it is also the only one that waits for the caller's children.
type tracer struct {
	observer Observer
	root     int           // root is the ID of the command.
	thread   int           // thread is the ID of the tracer's thread.
	tasks    map[int]*task // tasks maps the ID of each traced thread to its state.
	quit     chan struct{} // quit is closed to end the trace.

	mutex   sync.Mutex // mutex guards harvest.
	harvest harvest
}

// task is a traced thread.
type task struct {
	awaited   *awaited // awaited is nil if the thread's process is followed.
	callsLeft int      // callsLeft is the number of system calls that the tracer still inspects.
	isInCall  bool     // isInCall is true between the entry and the exit of an inspected call.
	infoAt    uint64   // infoAt is the address at which the current call stores an accepted signal, or 0.
}

// awaited is the state that the threads of an awaited process share.
type awaited struct {
	pid      int
	sender   Sender
	hasEnded bool // hasEnded is true once the observer knows the process's status.
	// reportsForks is true if attach has traced the process before it knew that its children are of no interest.
	reportsForks bool
}

// collect returns the exits since its last call. It does not wait for the tracer, which a file system can delay.
func (r *tracer) collect() harvest {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	h := r.harvest
	r.harvest.exits = nil
	return h
}

// run handles events until quit is closed. The caller's SIGCHLD for an event can precede the tracer's work, so run
// sends another one after that work.
func (r *tracer) run(children <-chan os.Signal) {
	for hasNews := false; ; {
		pid, status, err := pollChildren()
		switch {
		case pid <= 0:
		case status.Stopped():
			r.handleStop(pid, status)
		default:
			r.handleEnd(pid, status)
		}
		r.mutex.Lock()
		r.harvest.isChildless = errors.Is(err, unix.ECHILD)
		r.mutex.Unlock()
		if hasNews && pid <= 0 {
			_ = unix.Kill(os.Getpid(), unix.SIGCHLD)
		}
		hasNews = pid > 0 && (hasNews || status.StopSignal() != callStop)
		if !r.awaitEvent(children, pid > 0) {
			return
		}
	}
}

// awaitEvent returns false if quit is closed. It does not wait if a further event may be pending.
func (r *tracer) awaitEvent(children <-chan os.Signal, mayBePending bool) bool {
	select {
	case <-r.quit:
		return false
	default:
	}
	if !mayBePending {
		select {
		case <-r.quit:
		case <-children:
		}
	}
	return true
}

// handleEnd runs when a child or a traced thread has exited.
func (r *tracer) handleEnd(pid int, status unix.WaitStatus) {
	if t := r.tasks[pid]; t != nil && t.awaited != nil && t.awaited.pid == pid {
		r.end(t.awaited, status)
	}
	delete(r.tasks, pid)
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.harvest.exits = append(r.harvest.exits, exit{pid, status})
}

// attach traces a process and its descendants, as far as the observer is interested in them. It traces a process before
// it lists the children, so that it misses none.
func (r *tracer) attach(pid int, isNew bool) {
	if r.tasks[pid] != nil {
		return
	}
	if tracerOf(pid) == r.thread { // A new child of a traced process waits in its first stop, which adopt handles.
		return
	}
	if doesTrace, isPreloaded := tracesItself(pid); doesTrace && !isNew {
		r.reportSanitized(pid, r.observer.Begin(Process(pid), false), isPreloaded)
		r.attachChildren(pid)
		return
	}
	if err := ptrace(unix.PTRACE_SEIZE, pid, followOptions); err != nil {
		if _, isAlive := readStat(pid); isAlive && (pid == r.root || r.observer.Begin(Process(pid), false) == Await) {
			r.observer.Miss(fmt.Errorf("trace %s: %w", Process(pid).Name(), err))
		}
		r.attachChildren(pid)
		return
	}
	t := &task{}
	r.tasks[pid] = t
	if isNew {
		r.checkPrivileges(pid)
	}
	interest, options := r.observer.Begin(Process(pid), isNew), uintptr(followOptions)
	if interest == Await || interest == Hold {
		t.awaited, options = &awaited{pid: pid, reportsForks: true}, awaitOptions
	}
	for isComplete := false; !isComplete; {
		isComplete = true
		for _, thread := range threadsOf(pid) {
			if r.tasks[thread] == nil && ptrace(unix.PTRACE_SEIZE, thread, options) == nil {
				r.tasks[thread], isComplete = &task{awaited: t.awaited}, false
			}
		}
	}
	if interest == Follow {
		r.attachChildren(pid)
	} else if interest == Await {
		r.inspectSignalWaits(pid)
	}
}

// inspectSignalWaits interrupts the threads that were in sigwait(3) before the trace began. That function then repeats
// its system call, and the tracer sees which signal it accepts.
func (r *tracer) inspectSignalWaits(pid int) {
	for _, thread := range threadsOf(pid) {
		if number, _, _ := currentCall(thread); number == unix.SYS_RT_SIGTIMEDWAIT && r.tasks[thread] != nil {
			r.tasks[thread].callsLeft = callsOfThread
			_ = ptrace(unix.PTRACE_INTERRUPT, thread, 0) // The thread may have been killed.
		}
	}
}

func (r *tracer) attachChildren(pid int) {
	for _, child := range childLister()(pid) {
		r.attach(child, false)
	}
}

// handleStop lets a thread continue as it would have without a tracer, unless the observer holds it.
func (r *tracer) handleStop(thread int, status unix.WaitStatus) {
	t := r.tasks[thread]
	if t == nil {
		if t = r.adopt(thread); t == nil {
			return
		}
	}
	var deliver syscall.Signal
	mayContinue := true
	switch event, s := int(status>>16), status.StopSignal(); {
	case event == unix.PTRACE_EVENT_STOP && s != unix.SIGTRAP: // Job control has stopped the process.
		_ = ptrace(unix.PTRACE_LISTEN, thread, 0)
		return
	case event == unix.PTRACE_EVENT_EXEC:
		mayContinue = r.handleExec(thread, t)
	case event == unix.PTRACE_EVENT_EXIT:
		mayContinue = r.handleExit(thread, t)
	case event != 0:
	case s == callStop:
		mayContinue = r.handleCall(thread, t)
	default:
		var info signalInfo
		_, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_GETSIGINFO, uintptr(thread), 0, uintptr(unsafe.Pointer(&info)), 0, 0)
		if errno == 0 {
			t.noteSignal(&info)
		}
		if s == unix.SIGALRM && t.awaited == nil {
			r.observer.Alarm(Process(processOf(thread)))
		}
		deliver = s
	}
	switch { // A request fails only if the thread has been killed, and its exit then follows.
	case !mayContinue:
	case t.callsLeft > 0:
		_ = ptrace(unix.PTRACE_SYSCALL, thread, uintptr(deliver))
	default:
		t.isInCall = false
		_ = ptrace(unix.PTRACE_CONT, thread, uintptr(deliver))
	}
}

// adopt records a thread or a process that a traced one has created. It returns nil if it has let that process go.
func (r *tracer) adopt(thread int) *task {
	t := &task{}
	switch process := processOf(thread); {
	case process == thread:
		if parent := r.tasks[parentOf(thread)]; parent != nil && parent.awaited != nil && parent.awaited.reportsForks {
			r.detach(thread)
			return nil
		}
		t.callsLeft = callsOfChild
	case r.tasks[process] != nil && r.tasks[process].awaited != nil:
		t.awaited, t.callsLeft = r.tasks[process].awaited, callsOfThread
	}
	r.tasks[thread] = t
	return t
}

func (r *tracer) detach(thread int) {
	_ = ptrace(unix.PTRACE_DETACH, thread, 0)
	delete(r.tasks, thread)
}

// handleExec runs before the first instruction of a new program, and reports whether the tracer must let it continue.
func (r *tracer) handleExec(pid int, t *task) bool {
	if former, err := unix.PtraceGetEventMsg(pid); err == nil && int(former) != pid {
		delete(r.tasks, int(former)) // A thread that calls execve takes the ID of its process.
	}
	t.callsLeft, t.isInCall, t.infoAt = 0, true, 0
	if namesPrivileged(Process(pid).Arguments()[1:]) {
		t.callsLeft = callsOfRelay
	}
	r.checkPrivileges(pid)
	if t.awaited == nil {
		interest := r.observer.Begin(Process(pid), true)
		if doesTrace, isPreloaded := tracesItself(pid); doesTrace && interest != Hold {
			r.reportSanitized(pid, interest, isPreloaded)
			interest = Ignore
		}
		switch interest {
		case Follow:
			return true
		case Ignore:
			r.detach(pid)
			return false
		case Hold:
			return false
		}
		t.awaited = &awaited{pid: pid}
	}
	_ = ptrace(unix.PTRACE_SETOPTIONS, pid, awaitOptions)
	return true
}

// checkPrivileges reports a privileged program that a process has executed while it was traced.
func (r *tracer) checkPrivileges(pid int) {
	if isPrivileged(fmt.Sprintf("/proc/%d/exe", pid)) {
		r.observer.Miss(fmt.Errorf("%s has started without its privileges, because it was traced", Process(pid).Name()))
	}
}

// handleExit runs before a thread of an awaited process exits, and reports whether it may do so. A thread that exits
// alone has the status 0, so that status counts only for the main thread of a process that its tree has signaled.
func (r *tracer) handleExit(thread int, t *task) bool {
	status, err := unix.PtraceGetEventMsg(thread)
	if err != nil || t.awaited == nil {
		return true
	}
	obeysSignal := thread == t.awaited.pid && t.awaited.sender.IsInside()
	return (status == 0 && !obeysSignal) || !r.end(t.awaited, unix.WaitStatus(status))
}

func (r *tracer) end(a *awaited, status unix.WaitStatus) (mustHold bool) {
	if a.hasEnded {
		return false
	}
	a.hasEnded = true
	return r.observer.End(Process(a.pid), status, a.sender)
}

// handleCall runs at the entry and at the exit of a system call, and reports whether the tracer must let it continue.
func (r *tracer) handleCall(thread int, t *task) bool {
	t.isInCall = !t.isInCall
	if !t.isInCall {
		if t.infoAt != 0 {
			t.noteSignal(readSignalInfo(thread, t.infoAt))
		}
		t.callsLeft--
		t.infoAt = 0
		return true
	}
	switch number, first, second := currentCall(thread); {
	case number == unix.SYS_RT_SIGTIMEDWAIT && t.awaited != nil:
		t.callsLeft, t.infoAt = callsOfThread, second
	case number == unix.SYS_EXECVE && isPrivileged(readPath(thread, first)):
		if t.awaited != nil {
			r.observer.Miss(fmt.Errorf("%s has executed a privileged program, which cannot be traced", Process(thread).Name()))
		}
		if !r.observer.Skip(readPath(thread, first)) {
			r.detach(thread)
		}
		return false
	}
	return true
}

func (t *task) noteSignal(info *signalInfo) {
	const sentByKill = 0 // This is SI_USER.
	isFromOther := t.awaited != nil && info.Code == sentByKill && int(info.Sender) != t.awaited.pid
	if isFromOther && slices.Contains(endingSignals, syscall.Signal(info.Signal)) {
		sender := classifySender(int(info.Sender))
		isNotice := slices.Contains([]syscall.Signal{syscall.SIGUSR1, syscall.SIGUSR2}, syscall.Signal(info.Signal))
		if sender == InsideSender && isNotice {
			sender = InsideNotifier
		}
		t.awaited.sender = max(t.awaited.sender, sender)
	}
}

// classifySender takes a sender that has exited for a part of the tree. It does not rely on /proc to show whether the
// sender exists, because hidepid hides the scheduler's processes.
func classifySender(pid int) Sender {
	if Process(pid).IsDescendant() || errors.Is(unix.Kill(pid, 0), unix.ESRCH) {
		return InsideSender
	}
	return OutsideSender
}

func ptrace(request, thread int, data uintptr) error {
	if _, _, errno := unix.Syscall6(unix.SYS_PTRACE, uintptr(request), uintptr(thread), 0, data, 0, 0); errno != 0 {
		return errno
	}
	return nil
}
