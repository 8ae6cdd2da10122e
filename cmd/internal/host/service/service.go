// Package service prepares the log of a process that runs unattended.
package service

import (
	stdlog "log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/rs/zerolog"
)

// SurviveClosedLog makes a write to standard output or standard error fail, instead of killing the process, if the
// reader has exited. That happens when systemd-journald stops. The signal is caught and not ignored, because child
// processes would inherit an ignored signal.
func SurviveClosedLog() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// CaptureStandardLog sends the output of the standard library's logger to log, as errors. Package net/http reports the
// panic of a handler there, with its stack. The rate is limited, because a client may be able to repeat the panic.
func CaptureStandardLog(log zerolog.Logger) {
	stdlog.SetFlags(0)
	stdlog.SetOutput(errorWriter{log.Sample(&zerolog.BurstSampler{Burst: 10, Period: time.Minute})})
}

// errorWriter logs each write as an error. The first line is the message, and any further lines are the stack.
type errorWriter struct{ log zerolog.Logger }

func (w errorWriter) Write(text []byte) (int, error) {
	message, stack, _ := strings.Cut(string(text), "\n")
	line := w.log.Error()
	if stack != "" {
		line = line.Str("stack", stack)
	}
	line.Msg(message)
	return len(text), nil
}
