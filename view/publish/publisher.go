package publish

import (
	"encoding/binary"
	"fmt"
	"math"

	"rollcall/view"
)

// Publisher keeps the current view in a page. It belongs to one goroutine.
type Publisher struct {
	page    page
	encoder view.Encoder // refers to the bytes of the current buffer
}

// NewPublisher lays out mem, memory shared with readers, unless it already holds a page: then
// what was published last stays until the next Publish.
func NewPublisher(mem []byte) (*Publisher, error) {
	pg, err := pageOf(mem)
	if err != nil {
		return nil, fmt.Errorf("publish views in shared memory: %w", err)
	}
	p := &Publisher{page: pg}
	if pg.load(wordMagic) != pageMagic || pg.load(wordCapacity) != pg.room() {
		pg.store(wordMagic, 0)
		pg.store(wordCapacity, pg.room())
		pg.commit(0)
	}
	pg.store(wordRetired, 0)
	if err := p.Refresh(); err != nil {
		return nil, err
	}
	pg.store(wordMagic, pageMagic)
	return p, nil
}

// Publish shows v to readers, a view of that digest; nil says that there is no view. The layout tells them
// where the register page has the lease, and the number and digest of the newest view that is known. When it
// fails readers see no view rather than the one before.
func (p *Publisher) Publish(v *view.View, digest uint64, layout RegisterLayout) error {
	p.encoder = view.Encoder{}
	if v == nil {
		return p.commit(0, nil, nil)
	}
	b, err := v.AppendBinary(publication{layout: layout, seq: v.Epoch, digest: digest}.append(p.page.next()))
	return p.commit(v.Epoch, b, err)
}

// PublishCluster has the same effect as Publish(v.Flat(), v.Hash(), layout). It is much faster for a large cluster,
// because it encodes only the groups that changed since the previous call.
func (p *Publisher) PublishCluster(v *view.ClusterView, layout RegisterLayout) error {
	b, err := p.encoder.Append(publication{layout: layout, seq: v.Epoch(), digest: v.Hash()}.append(p.page.next()), v)
	return p.commit(v.Epoch(), b, err)
}

// commit publishes b, which was appended to page.next, and wakes the readers. If encoding failed with err or b outgrew
// the buffer, commit publishes that there is no view.
func (p *Publisher) commit(epoch uint64, b []byte, err error) error {
	if room := p.page.room(); err == nil && uint64(len(b)) > room {
		err = fmt.Errorf("view %d takes %d bytes, the page has %d", epoch, len(b), room)
	}
	if err != nil {
		b, err = nil, fmt.Errorf("publish: %w", err)
		p.encoder = view.Encoder{}
	}
	p.page.commit(len(b))
	if p.page.wake(1) > 0 { // there may be more, who take long to wake, and a daemon has other things to do then
		go p.page.wake(math.MaxInt32)
	}
	return err
}

// Refresh tells readers how far CLOCK_BOOTTIME is ahead of CLOCK_MONOTONIC, which grows when
// the host is suspended. To be called when a lease has ended, and now and then.
func (p *Publisher) Refresh() error {
	offset, err := bootOffset()
	if err != nil {
		return fmt.Errorf("publish the clock: %w", err)
	}
	p.page.store(wordBoot, uint64(offset))
	return nil
}

// Retire tells readers to reopen: nothing will be published in this page any more. What was
// published last stays, and is valid until its lease ends or the kernel learns of a later view.
func (p *Publisher) Retire() { p.page.store(wordRetired, 1) }

// publication precedes the encoded view in a buffer.
type publication struct {
	layout RegisterLayout
	seq    uint64
	digest uint64
}

const publicationSize = registerFields*4 + 2*8

func (p publication) append(b []byte) []byte {
	for _, v := range p.layout.fields() {
		b = binary.BigEndian.AppendUint32(b, *v)
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, p.seq), p.digest)
}

func (p *publication) parse(b []byte) ([]byte, error) {
	if len(b) < publicationSize {
		return nil, fmt.Errorf("publication of %d bytes, at least %d", len(b), publicationSize)
	}
	for i, v := range p.layout.fields() {
		*v = binary.BigEndian.Uint32(b[i*4:])
	}
	p.seq = binary.BigEndian.Uint64(b[registerFields*4:])
	p.digest = binary.BigEndian.Uint64(b[registerFields*4+8:])
	return b[publicationSize:], nil
}
