package view

import (
	"bytes"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"rollcall/tests/must"
)

func anyClusterView(t *rapid.T, level uint8) *ClusterView {
	leader := rapid.SampledFrom([]string{"", "g0n1", "a-leader-with-a-long-name"}).Draw(t, "leader")
	return &ClusterView{Cluster: "tofu", Instance: 1, Leader: leader, Top: anyGroup(level, 0).Draw(t, "top")}
}

func TestDifferingComparesLikeFlatViews(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		level := rapid.Uint8Range(0, 2).Draw(t, "level")
		from, to := anyClusterView(t, level), anyClusterView(t, level)
		for _, c := range []struct{ got, want Diff }{
			{Compare(Differing(from, to)), Compare(from.Flat(), to.Flat())},
			{Compare(Differing(nil, to)), Compare(nil, to.Flat())},
			{Compare(Differing(from, nil)), Compare(from.Flat(), nil)},
		} {
			if diff := cmp.Diff(c.want, c.got); diff != "" {
				t.Fatal(diff)
			}
		}
	})
}

func TestEncoderMatchesAppendBinary(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var e Encoder
		buffers := [2][]byte{make([]byte, 0, 200), make([]byte, 0, 200)} // some views outgrow them
		level := rapid.Uint8Range(0, 2).Draw(t, "level")
		for i := range 8 {
			v := anyClusterView(t, level)
			if rapid.IntRange(0, 7).Draw(t, "invalid") == 0 {
				v.Leader = strings.Repeat("x", NameMax+1)
			}
			got, err := e.Append(buffers[i%2], v)
			want, wantErr := v.Flat().AppendBinary(nil)
			if (err == nil) != (wantErr == nil) || !bytes.Equal(got, want) {
				t.Fatalf("got %x, %v; want %x, %v", got, err, want, wantErr)
			}
		}
	})
}

func TestEncoderRefusesMembersOutOfOrder(t *testing.T) {
	for _, top := range []*Group{parentGroup(1, 0, 1, leaf(1, 1, 0), leaf(0, 1, 0)), parentGroup(1, 0, 1, leaf(0, 1, 2, 1))} {
		if _, err := new(Encoder).Append(nil, &ClusterView{Top: top}); err == nil {
			t.Errorf("%+v was encoded", top)
		}
	}
}

// The test changes a name without changing the digest, which shows whether the encoder reads the group again.
func TestEncoderDoesNotReadUnchangedGroups(t *testing.T) {
	var e Encoder
	same := leaf(1, 1, 0, 1)
	_, err := e.Append(nil, &ClusterView{Top: parentGroup(1, 0, 1, leaf(0, 1, 0, 1), same)})
	must.Do(t, err)
	same.Members[0].Name = "read-again"
	b, err := e.Append(nil, &ClusterView{Top: parentGroup(1, 0, 2, leaf(0, 2, 0), same)})
	if err != nil || !bytes.Contains(b, []byte("g1n0")) {
		t.Errorf("got %q, %v", b, err)
	}
}
