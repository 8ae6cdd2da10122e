package socket

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"reflect"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// saveRetry is how often the data plane retries creating the register file.
const saveRetry = time.Second

// adopt loads the registers that an earlier daemon saved. If there are none, each register gets a new incarnation.
func (s *Plane) adopt() error {
	var saved *[rules.Places]rules.Register
	var err error
	if s.opt.Registers != "" {
		saved, s.file, err = openRegisterFile(s.opt.Registers, s.opt.Cluster)
	}
	if errors.Is(err, plane.ErrServed) {
		return err
	}
	if err != nil {
		s.report.About.Refused = append(s.report.About.Refused,
			fmt.Sprintf("this node starts as a new incarnation because it cannot use the registers in %s: %v", s.opt.Registers, err))
	}
	for p := range s.registers {
		if saved == nil {
			s.registers[p].Incarnation = plane.NewIncarnation()
			continue
		}
		s.registers[p], s.report.About.Adopted = saved[p], true
		s.kernel.Wakes[p] = plane.Overdue(rules.Place(p), &saved[p], plane.Now())
		if err := s.keys.MayReplace(&saved[p]); err != nil {
			return err
		}
	}
	if r := &s.registers[0]; r.State != rules.RegisterVacant {
		if err := s.out.SetGroup(r.Group); err != nil {
			return fmt.Errorf("resume membership of group %d: %w", r.Group, err)
		}
	}
	if s.file != nil || s.opt.Registers == "" {
		return nil
	}
	return s.saveAll()
}

// saveAll creates the register file, so that the registers outlive this process. If that fails, the data plane keeps
// serving, warns and retries later. saveAll returns an error only if it also fails to remove an outdated file, which
// the next daemon would adopt.
func (s *Plane) saveAll() (outdated error) {
	var err error
	if s.file, err = createRegisterFile(s.opt.Registers, s.opt.Cluster, &s.registers); err != nil {
		outdated = remove(s.opt.Registers)
		s.retrySaving(err, s.stageFile)
	}
	return outdated
}

// retrySaving warns about an error, and makes the worker repeat the step that has failed.
func (s *Plane) retrySaving(err error, step func()) {
	s.report.Warn("registers",
		fmt.Errorf("the next restart of the daemon counts as a reboot of this node, because its registers cannot be saved: %w", err))
	s.worker.StartAt(plane.Now().Add(saveRetry), "registers", step)
}

// stageFile is a task of the worker that creates an empty register file for resumeSaving.
func (s *Plane) stageFile() {
	rf, err := stageRegisterFile(s.opt.Registers, s.opt.Cluster, new([rules.Places]rules.Register))
	if err != nil {
		s.retrySaving(err, s.stageFile)
		return
	}
	s.staged.Store(rf)
	s.Interrupt()
}

// resumeSaving fills a staged file, if there is one. Only then may the file get the name under which it is adopted.
func (s *Plane) resumeSaving() {
	if rf := s.staged.Swap(nil); rf != nil {
		s.file = rf
		for p := range rules.Place(rules.Places) {
			s.save(p)
		}
		s.worker.Start("registers", s.renameFile)
	}
}

// renameFile is a task of the worker that gives a staged file its final name.
func (s *Plane) renameFile() {
	if err := os.Rename(s.opt.Registers+stagedSuffix, s.opt.Registers); err != nil {
		s.retrySaving(err, s.renameFile)
		return
	}
	s.report.Warn("registers", nil)
}

// save writes the register at p to the register file. It must be called before any frame reveals the register's new
// state.
func (s *Plane) save(p rules.Place) {
	if s.file != nil {
		s.file.put(p, &s.registers[p])
	}
}

// registerFile is the file in which the registers survive any exit of the process, until the host reboots. The file is
// mapped, so saving a register is a memory copy.
//
// The file starts with a line of JSON (fileHeader). Two copies of each register follow, and are written alternately. If
// the process is killed during a write, that copy fails its checksum and the other copy is used. All replies that were
// sent are consistent with that other copy.
type registerFile struct {
	file        *os.File // locked while the data plane is open
	bytes       []byte
	last        [rules.Places]rules.Register // the last saved value of each register
	writeCounts [rules.Places]uint64         // how many times each register was written
}

// fileHeader identifies the boot and cluster of the registers, and describes their layout, which may differ between
// releases.
type fileHeader struct {
	Boot    string       `json:"boot"`
	Cluster string       `json:"cluster"`
	Places  int          `json:"places"`
	Size    int          `json:"size"`
	Fields  plane.Layout `json:"fields"` // keyed by the layout tags of rules.Register
}

const (
	headerSize    = 8 << 10
	copyPrefixLen = 16      // the bytes before each copy: its write count and its checksum
	maxFileSize   = 1 << 20 // the maximum number of bytes read from a file of any release
)

var errDamaged = errors.New("damaged")

// currentHeader returns the header that this build writes.
func currentHeader(cluster string) fileHeader {
	h := fileHeader{Boot: plane.BootID(), Cluster: cluster, Places: rules.Places, Size: int(unsafe.Sizeof(rules.Register{})), Fields: plane.Layout{}}
	h.describe(reflect.TypeFor[rules.Register](), "", 0)
	return h
}

// describe adds the fields of the struct t, which begins at the offset base of a register.
func (h *fileHeader) describe(t reflect.Type, prefix string, base uintptr) {
	for f := range t.Fields() {
		name := prefix + f.Tag.Get("layout")
		switch {
		case f.Name == "_":
		case f.Type.Kind() == reflect.Struct:
			h.describe(f.Type, name+".", base+f.Offset)
		default:
			h.Fields[name] = [2]uint32{uint32(base + f.Offset), uint32(f.Type.Size())}
		}
	}
}

// line returns the encoded header.
func (h *fileHeader) line() []byte {
	text, _ := json.Marshal(h) // Marshaling plain fields cannot fail.
	return append(text, '\n')
}

// copyAt returns the file offset of the copy that receives the register's write with the given count.
func (h *fileHeader) copyAt(place int, writeCount uint64) int {
	return headerSize + (2*place+int(writeCount&1))*(copyPrefixLen+h.Size)
}

// newest returns the latest intact copy of a place's register, or nil if there is none.
func (h *fileHeader) newest(all []byte, place int) (register []byte, writeCount uint64) {
	for half := range uint64(2) {
		from := all[h.copyAt(place, half):][:copyPrefixLen+h.Size]
		t := binary.NativeEndian.Uint64(from)
		if binary.NativeEndian.Uint64(from[8:]) == copyChecksum(from) && t&1 == half && (register == nil || t > writeCount) {
			register, writeCount = from[copyPrefixLen:], t
		}
	}
	return register, writeCount
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// copyChecksum returns the checksum of a copy's write count and register.
func copyChecksum(data []byte) uint64 {
	return uint64(crc32.Update(crc32.Checksum(data[:8], castagnoli), castagnoli, data[copyPrefixLen:]))
}

func writeCopy(to []byte, writeCount uint64, register []byte) {
	to = to[:copyPrefixLen+len(register)]
	binary.NativeEndian.PutUint64(to, writeCount)
	copy(to[copyPrefixLen:], register)
	binary.NativeEndian.PutUint64(to[8:], copyChecksum(to))
}

// put saves the register at p if it has changed.
func (rf *registerFile) put(p rules.Place, r *rules.Register) {
	if rf.last[p] == *r {
		return
	}
	rf.last[p] = *r
	rf.writeCounts[p]++
	own := fileHeader{Size: int(unsafe.Sizeof(*r))}
	writeCopy(rf.bytes[own.copyAt(int(p), rf.writeCounts[p]):], rf.writeCounts[p], plane.BytesOf(r))
}

// createRegisterFile atomically creates a file that holds the registers.
func createRegisterFile(path, cluster string, registers *[rules.Places]rules.Register) (*registerFile, error) {
	rf, err := stageRegisterFile(path, cluster, registers)
	if err != nil {
		return nil, err
	}
	if err := os.Rename(path+stagedSuffix, path); err != nil {
		return nil, errors.Join(err, rf.close(), os.Remove(path+stagedSuffix))
	}
	return rf, nil
}

// stagedSuffix ends the name of a register file that no daemon may adopt yet.
const stagedSuffix = ".new"

// stageRegisterFile is like createRegisterFile, but the name of the file has stagedSuffix.
func stageRegisterFile(path, cluster string, registers *[rules.Places]rules.Register) (*registerFile, error) {
	head := currentHeader(cluster)
	all := make([]byte, head.copyAt(rules.Places, 0))
	if n := copy(all[:headerSize], head.line()); n == headerSize || head.Boot == "" {
		return nil, fmt.Errorf("%s: the header is too long (%d bytes) or the boot ID %q is empty", path, n, head.Boot)
	}
	for p := range registers {
		writeCopy(all[head.copyAt(p, 0):], 0, plane.BytesOf(&registers[p]))
	}
	next := path + stagedSuffix
	if err := remove(next); err != nil { // A killed daemon may have left it behind.
		return nil, err
	}
	f, err := os.OpenFile(next, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	var rf *registerFile
	// Write the data instead of extending the file. If the file system were full later, storing to a sparse page would
	// kill the process.
	if _, err = f.Write(all); err == nil {
		rf, err = mapRegisterFile(f, registers)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(next))
	}
	return rf, nil
}

// mapRegisterFile locks and maps a file that holds the given registers in this build's layout.
func mapRegisterFile(f *os.File, registers *[rules.Places]rules.Register) (*registerFile, error) {
	if err := lockRegisterFile(f); err != nil {
		return nil, err
	}
	own := fileHeader{Size: int(unsafe.Sizeof(registers[0]))}
	b, err := unix.Mmap(int(f.Fd()), 0, own.copyAt(rules.Places, 0), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map %s: %w", f.Name(), err)
	}
	rf := &registerFile{file: f, bytes: b, last: *registers}
	for p := range registers {
		_, rf.writeCounts[p] = own.newest(b, p)
	}
	return rf, nil
}

func (rf *registerFile) close() error {
	return errors.Join(os.NewSyscallError("munmap", unix.Munmap(rf.bytes)), rf.file.Close())
}

// openRegisterFile returns the registers that an earlier daemon of the cluster saved during this boot, or nil if there
// are none. It also returns the open file, unless the file has another layout and must be recreated. An error means
// that the file exists but is unusable.
func openRegisterFile(path, cluster string) (*[rules.Places]rules.Register, *registerFile, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	var all []byte
	if err = lockRegisterFile(f); err == nil {
		all, err = io.ReadAll(io.LimitReader(f, maxFileSize))
	}
	var registers *[rules.Places]rules.Register
	if err == nil {
		registers, err = decodeRegisters(all, cluster)
	}
	if own := currentHeader(cluster); registers != nil && bytes.HasPrefix(all, own.line()) {
		if rf, err := mapRegisterFile(f, registers); err == nil {
			return registers, rf, nil
		}
	}
	return registers, nil, errors.Join(err, f.Close())
}

// decodeRegisters decodes the contents of a register file. It returns nil if the file belongs to another cluster or an
// earlier boot.
func decodeRegisters(all []byte, cluster string) (*[rules.Places]rules.Register, error) {
	var head fileHeader
	text, _, _ := bytes.Cut(all[:min(len(all), headerSize)], []byte{'\n'})
	if err := json.Unmarshal(text, &head); err != nil {
		return nil, fmt.Errorf("%w: invalid header: %w", errDamaged, err)
	}
	if head.Boot != plane.BootID() || head.Cluster != cluster {
		return nil, nil
	}
	if head.Size <= 0 || head.Size > maxFileSize || head.Places <= 0 || head.Places > rules.Places || len(all) < head.copyAt(head.Places, 0) {
		return nil, fmt.Errorf("%w: %d bytes for %d registers of %d bytes", errDamaged, len(all), head.Places, head.Size)
	}
	own := currentHeader(cluster)
	var registers [rules.Places]rules.Register
	for p := range registers {
		if p >= head.Places { // The release that wrote the file had fewer places.
			registers[p].Incarnation = plane.NewIncarnation()
			continue
		}
		register, _ := head.newest(all, p)
		if register == nil {
			return nil, fmt.Errorf("%w: no intact copy of the register of place %d", errDamaged, p)
		}
		if err := own.Fields.Carry(plane.BytesOf(&registers[p]), head.Fields, register); err != nil {
			return nil, err
		}
	}
	return &registers, nil
}

// lockRegisterFile takes an exclusive lock, which protects the registers of a running daemon.
func lockRegisterFile(f *os.File) error {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return fmt.Errorf("%s: %w by another rollcalld (pid %s): stop it first", f.Name(), plane.ErrServed, plane.LockHolder(f))
	}
	return os.NewSyscallError("flock", err)
}

// Forget removes the register file of a socket data plane (Options.Registers), and reports whether it existed. It fails
// while a daemon is using the file.
func Forget(path string) (bool, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		defer f.Close()
		if err = lockRegisterFile(f); err == nil {
			err = remove(path)
		}
	}
	if err != nil {
		return false, fmt.Errorf("remove the saved registers: %w", err)
	}
	return true, nil
}

func remove(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
