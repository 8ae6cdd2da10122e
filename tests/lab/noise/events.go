package noise

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/btf"
	"github.com/cilium/ebpf/ringbuf"
	"golang.org/x/sys/unix"
)

// event is one hit of a tracepoint, in the layout that the BPF programs write.
type event struct {
	at      time.Duration // at is the time on CLOCK_MONOTONIC, which read makes relative.
	subject uint64        // subject is the address of a thread, or the number of a softirq.
	owner   uint32        // owner is a key of Owners if the event belongs to a node.
	cpu     uint16
	kind    uint16
	// current is the address of the thread that had the CPU before the event. Some kernels omit the switches away from
	// certain threads, without counting them as lost. This field reveals such a switch at the CPU's next event.
	current uint64
}

// The values of event.kind.
const (
	threadWoke = iota
	threadRuns
	softirqBegan
	softirqEnded
	packetArrived
	packetsEnded
	timerFired
)

// tracepoints lists the source of each kind of event.
var tracepoints = []struct {
	name    string
	subject int16 // subject is the index of the tracepoint's argument that becomes event.subject.
	// owner lists the kernel's fields that lead from the subject to event.owner. An item "a-b" leads from the embedded
	// field b to the field a of the same struct.
	owner []string
}{
	threadWoke:    {"sched_wakeup", 0, threadOwner},
	threadRuns:    {"sched_switch", 2, threadOwner},
	softirqBegan:  {name: "softirq_entry"},
	softirqEnded:  {name: "softirq_exit"},
	packetArrived: {"netif_receive_skb", 0, []string{"sk_buff.dev", "net_device.nd_net", "net.inum"}},
	packetsEnded:  {name: "napi_poll"},
	timerFired:    {"hrtimer_expire_entry", 0, []string{"bpf_hrtimer.map-timer", "bpf_map.id"}},
}

var threadOwner = []string{"task_struct.nsproxy", "nsproxy.net_ns", "net.inum"}

// ringSize is the size of the buffer for events in bytes. It holds three million events.
const ringSize = 128 << 20

// eventStream delivers the events of all CPUs. The caller must close it.
type eventStream struct {
	attachments
	ring *ringbuf.Reader
}

func startEvents() (*eventStream, error) {
	s := new(eventStream)
	if err := s.open(); err != nil {
		s.close()
		return nil, fmt.Errorf("trace the CPUs: %w; this requires root, and Linux 5.15 or later with BTF", err)
	}
	return s, nil
}

func (s *eventStream) open() error {
	types, err := btf.LoadKernelSpec()
	if err != nil {
		return err
	}
	m, err := ebpf.NewMap(&ebpf.MapSpec{Name: "rclab_events", Type: ebpf.RingBuf, MaxEntries: ringSize})
	if err != nil {
		return err
	}
	s.attachments = append(s.attachments, m)
	if s.ring, err = ringbuf.NewReader(m); err != nil {
		return err
	}
	s.attachments = append(s.attachments, s.ring)
	for kind, t := range tracepoints {
		offsets, err := fieldOffsets(types, t.owner)
		if err == nil {
			err = s.attach(t.name, emitEvent(m, kind, t.subject, offsets))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// read passes the events between two times to handle, and returns after the second time.
func (s *eventStream) read(ctx context.Context, from, to time.Duration, handle func(event)) error {
	var r ringbuf.Record
	s.ring.SetDeadline(time.Now())
	for ctx.Err() == nil {
		switch err := s.ring.ReadInto(&r); {
		case errors.Is(err, os.ErrDeadlineExceeded):
			time.Sleep(200 * time.Millisecond) // Waking up is an event too, so the loop ends even on an idle host.
			continue
		case err != nil:
			return fmt.Errorf("read the trace: %w", err)
		case r.Remaining > ringSize*9/10:
			return errors.New("read the trace: its buffer is full; measure for a shorter time or on an idle host")
		}
		if e := *(*event)(unsafe.Pointer(&r.RawSample[0])); e.at >= to {
			return nil
		} else if e.at >= from {
			e.at -= from
			handle(e)
		}
	}
	return context.Cause(ctx)
}

// emitEvent returns a program that writes an event without waking the reader. It finds the owner by following a pointer
// at each offset. A read through an invalid pointer yields 0.
func emitEvent(ring *ebpf.Map, kind int, subject int16, offsets []int32) asm.Instructions {
	var e event
	const size = int16(unsafe.Sizeof(e))
	const scratch = -size - 8
	store := func(field uintptr, r asm.Register, width asm.Size) asm.Instruction {
		return asm.StoreMem(asm.RFP, int16(field)-size, r, width)
	}
	code := asm.Instructions{
		asm.LoadMem(asm.R3, asm.R1, 8*subject, asm.DWord), store(unsafe.Offsetof(e.subject), asm.R3, asm.DWord),
		asm.Mov.Imm(asm.R6, 0),
	}
	for _, offset := range offsets {
		code = append(code,
			asm.Mov.Reg(asm.R1, asm.RFP), asm.Add.Imm(asm.R1, int32(scratch)), asm.Mov.Imm(asm.R2, 8), asm.Add.Imm(asm.R3, offset),
			asm.FnProbeReadKernel.Call(),
			asm.LoadMem(asm.R3, asm.RFP, scratch, asm.DWord), asm.LoadMem(asm.R6, asm.RFP, scratch, asm.Word),
		)
	}
	return append(code,
		store(unsafe.Offsetof(e.owner), asm.R6, asm.Word),
		asm.Mov.Imm(asm.R0, int32(kind)), store(unsafe.Offsetof(e.kind), asm.R0, asm.Half),
		asm.FnGetSmpProcessorId.Call(), store(unsafe.Offsetof(e.cpu), asm.R0, asm.Half),
		asm.FnGetCurrentTask.Call(), store(unsafe.Offsetof(e.current), asm.R0, asm.DWord),
		asm.FnKtimeGetNs.Call(), store(unsafe.Offsetof(e.at), asm.R0, asm.DWord),
		asm.LoadMapPtr(asm.R1, ring.FD()), asm.Mov.Reg(asm.R2, asm.RFP), asm.Add.Imm(asm.R2, int32(-size)),
		asm.Mov.Imm(asm.R3, int32(size)), asm.Mov.Imm(asm.R4, unix.BPF_RB_NO_WAKEUP),
		asm.FnRingbufOutput.Call(),
		asm.Mov.Imm(asm.R0, 0), asm.Return(),
	)
}

// fieldOffsets returns the offset of each field in the running kernel.
func fieldOffsets(types *btf.Spec, fields []string) (offsets []int32, err error) {
	for _, field := range fields {
		name, members, _ := strings.Cut(field, ".")
		var s *btf.Struct
		if err := types.TypeByName(name, &s); err != nil {
			return nil, fmt.Errorf("find the kernel's struct %s: %w", name, err)
		}
		to, from, relative := strings.Cut(members, "-")
		offset, base := memberOffset(s, to), int32(0)
		if relative {
			base = memberOffset(s, from)
		}
		if offset < 0 || base < 0 {
			return nil, fmt.Errorf("the kernel has no field %s", field)
		}
		offsets = append(offsets, offset-base)
	}
	return offsets, nil
}

// memberOffset returns the offset of a member of t or of a type that t embeds, or -1 if there is no such member.
func memberOffset(t btf.Type, name string) int32 {
	var members []btf.Member
	switch t := t.(type) {
	case *btf.Struct:
		members = t.Members
	case *btf.Union:
		members = t.Members
	}
	if i := slices.IndexFunc(members, func(m btf.Member) bool { return m.Name == name }); i >= 0 {
		return int32(members[i].Offset.Bytes())
	}
	for _, m := range members {
		if offset := memberOffset(m.Type, name); offset >= 0 {
			return int32(m.Offset.Bytes()) + offset
		}
	}
	return -1
}
