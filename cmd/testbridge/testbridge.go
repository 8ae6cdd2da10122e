// Package testbridge gives the lab and the tests in tests/ access to a few names from cmd/internal, which Go does not
// let them import directly. It is not a supported API, and no shipped command imports it.
package testbridge

import (
	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/statuspage"
	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/cmd/internal/daemon/wakeup"
	"rollcall/cmd/internal/health/degraded"
	"rollcall/cmd/internal/health/prober"
	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/host/names"
	"rollcall/cmd/internal/host/schedule"
	"rollcall/cmd/internal/packaging/version"
	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/vm/vmd/qemu"
)

// The types that tests use.
type (
	APIServer     = apiserver.Server
	APISource     = apiserver.Source
	Signal        = wakeup.Signal
	Config        = config.Config
	KeyRing       = key.Ring
	Ping          = prober.Ping
	PingResult    = prober.Result
	ProberOptions = prober.Options
	RPCSender     = rpc.Sender
	RPCServer     = rpc.Server
	Policy        = schedule.Policy
)

// The constants that tests use.
const (
	DefaultCheckPrograms = config.DefaultCheckPrograms
	ScreenInterval       = degraded.ScreenInterval
	ScreenPings          = degraded.ScreenPings
	DefaultPriority      = config.DefaultPriority
	DefaultQuarantine    = config.DefaultQuarantine
	PersistentSuffix     = disk.PersistentSuffix
	PingAnswered         = prober.Answered
	StateFileMode        = statedir.Mode
	QEMUEmulated         = qemu.Emulated
	QEMUOperatorFile     = qemu.OperatorFile
)

// The functions that read and write a daemon's files.
var (
	LoadConfig      = config.Load
	RegistersPath   = config.Registers
	CreateKey       = key.Create
	LoadKey         = key.Load
	LoadRecord      = statedir.LoadRecord
	SaveRecord      = statedir.OpenFounder
	ReplaceOriginal = disk.ReplaceOriginal
	ReplaceFile     = disk.Replace
)

// GroupNodesMaxAt limits the intervals that the benchmark tries.
var GroupNodesMaxAt = config.GroupNodesMaxAt

// The functions that let a test act as a daemon.
var (
	ListenUnix        = unixsock.Listen
	ListenRPC         = rpc.Listen
	NewProber         = prober.New
	NewRPCIdentity    = rpc.NewIdentity
	NewRPCSender      = rpc.NewSender
	StatusPageHandler = statuspage.Handler
)

// The functions that schedule the lab's processes.
var (
	FIFO       = schedule.FIFO
	RoundRobin = schedule.RoundRobin
	Nice       = schedule.Nice
	ForkNormal = schedule.ForkNormal
	Reap       = schedule.Reap
)

// The functions that the lab's command shares with the shipped commands.
var (
	SuggestName = names.Suggest
	Version     = version.String
)

// The functions that start test VMs.
var (
	QEMUAddress       = qemu.Address
	QEMUEmulatedClock = qemu.EmulatedClock
	QEMUTap           = qemu.Tap
	TryQEMU           = qemu.Try
)
