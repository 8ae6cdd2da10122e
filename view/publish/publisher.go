package publish

import (
	"encoding/binary"
	"fmt"

	"rollcall/view"
)

// Publisher writes the current view to a page of shared memory. It is not safe for concurrent use. Only the daemon
// needs it, so it can change in any release.
type Publisher struct {
	// OnPublish, if it is not nil, is called after each view has become visible. It must not block.
	OnPublish func()

	page    page
	encoder view.Encoder // refers to the bytes of the current buffer
}

// NewPublisher returns a Publisher for mem, which must be aligned to 8 bytes. If mem already contains a valid page, the
// last view in it stays visible until the next call of Publish. Otherwise NewPublisher initializes an empty page.
func NewPublisher(mem []byte) (*Publisher, error) {
	pg, err := pageOf(mem)
	if err != nil {
		return nil, fmt.Errorf("publish views in shared memory: %w", err)
	}
	p := &Publisher{page: pg}
	if pg.load(wordMagic) != pageMagic || pg.load(wordCapacity) != pg.capacity() {
		pg.store(wordMagic, 0)
		pg.store(wordCapacity, pg.capacity())
		pg.commit(0)
	}
	pg.store(wordRetired, 0)
	if err := p.Refresh(); err != nil {
		return nil, err
	}
	pg.store(wordMagic, pageMagic)
	return p, nil
}

// Publish makes v visible to readers, or withdraws the current view if v is nil. Readers compare digest with the digest
// in the register page, and use layout to locate the register's fields. If Publish fails, readers see no view instead
// of the previous one.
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
	if capacity := p.page.capacity(); err == nil && uint64(len(b)) > capacity {
		err = fmt.Errorf("view %d needs %d bytes, but the page holds only %d", epoch, len(b), capacity)
	}
	if err != nil {
		b, err = nil, fmt.Errorf("publish: %w", err)
		p.encoder = view.Encoder{}
	}
	p.page.commit(len(b))
	// Waking many readers is slow and the daemon is busy after a view change, so wake the rest in the background.
	if p.page.wakeOne() {
		go p.page.wakeAll()
	}
	if p.OnPublish != nil {
		p.OnPublish()
	}
	return err
}

// Refresh publishes the offset between CLOCK_BOOTTIME and CLOCK_MONOTONIC, which grows while the host is suspended. The
// daemon must call it periodically, and whenever a lease has expired.
func (p *Publisher) Refresh() error {
	offset, err := bootOffset()
	if err != nil {
		return fmt.Errorf("publish the clock offset: %w", err)
	}
	p.page.store(wordBoot, uint64(offset))
	return nil
}

// Retire signals to readers that this page will not be updated again, so they should reopen. The last view stays
// readable. It remains valid until the lease expires or the kernel learns of a later view.
func (p *Publisher) Retire() { p.page.store(wordRetired, 1) }

// publication is the header that precedes the encoded view in a buffer.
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
		return nil, fmt.Errorf("the publication has %d bytes, want at least %d", len(b), publicationSize)
	}
	for i, v := range p.layout.fields() {
		*v = binary.BigEndian.Uint32(b[i*4:])
	}
	p.seq = binary.BigEndian.Uint64(b[registerFields*4:])
	p.digest = binary.BigEndian.Uint64(b[registerFields*4+8:])
	return b[publicationSize:], nil
}
