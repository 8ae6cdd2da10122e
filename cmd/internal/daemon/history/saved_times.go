package history

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/rpc"
)

// storedMemberTimes is the content of statedir.SinceFile. Every daemon writes it when it stops. A founder also writes
// it after each change, so that it survives a crash.
type storedMemberTimes struct {
	// FinalIn is the ID of the boot in which a stopping daemon wrote the file. It is empty if the daemon kept running.
	FinalIn string `json:"boot"`
	// WrittenIn is the ID of the boot in which any daemon wrote the file.
	WrittenIn string          `json:"written_in"`
	At        snapshot.Moment `json:"at"`         // At is when the view was installed.
	SavedAt   snapshot.Moment `json:"saved_at"`   // SavedAt is when the file was written.
	WasMember bool            `json:"was_member"` // WasMember is pastView.wasMember.
	*rpc.MemberTimes
}

// A founder saves its history this long after a change. The delay lets the founder's record reach the disk first, and
// combines the changes of a burst. It grows with the size of the file.
const (
	saveDelay        = time.Second
	saveDelayPerNode = 500 * time.Microsecond
)

// scheduleSave makes a founder save its history soon.
func (rs *Records) scheduleSave() {
	if rs.Config.Founder() {
		notify(rs.isUnsaved)
	}
}

// keepSaving saves the history after each call of scheduleSave, until ctx ends.
func (rs *Records) keepSaving(ctx context.Context) {
	for wasFailing := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-rs.isUnsaved:
		}
		if !sleep(ctx, saveDelay+time.Duration(rs.Config.Size())*saveDelayPerNode) {
			return
		}
		err := rs.saveMemberTimes(false)
		if err != nil && !wasFailing {
			rs.log.Warn().Err(err).Msg("failed to save which nodes crashed or left; after a reboot, this founder must learn that from the groups")
		}
		wasFailing = err != nil
	}
}

// saveMemberTimes writes statedir.SinceFile if this daemon has a view. isFinal says that the daemon is stopping.
func (rs *Records) saveMemberTimes(isFinal bool) error {
	if rs.Installed() == nil {
		return nil
	}
	last := rs.lastView()
	reported, err := rs.memberTimesOf(last.View)
	stored := storedMemberTimes{
		WrittenIn: statedir.BootID(), At: snapshot.MomentOf(last.At), SavedAt: snapshot.MomentOf(last.currentAt),
		WasMember: last.wasMember, MemberTimes: reported,
	}
	if isFinal {
		stored.FinalIn = stored.WrittenIn
	}
	if err == nil {
		err = statedir.Save(rs.Config.StateDir, statedir.SinceFile, stored)
	}
	if err != nil {
		return fmt.Errorf("save the times at which nodes joined: %w", err)
	}
	return nil
}

// loadMemberTimes returns the last view that this host saved for the cluster, or the zero value. Only a founder uses a
// view that may be outdated, because other nodes can always ask a daemon that knows more.
func loadMemberTimes(cfg *config.Config) pastView {
	b, err := statedir.Read(cfg.StateDir, statedir.SinceFile)
	stored := storedMemberTimes{MemberTimes: &rpc.MemberTimes{}}
	if err != nil || json.Unmarshal(b, &stored) != nil {
		return pastView{}
	}
	saved := pastView{
		View: parseMemberTimes(stored.MemberTimes, cfg.Cluster), wasMember: stored.WasMember,
		hasGap: stored.FinalIn != statedir.BootID(), hasRebooted: stored.WrittenIn != statedir.BootID(),
	}
	if saved.View == nil || (saved.hasGap && !cfg.Founder()) {
		return pastView{}
	}
	saved.At, saved.currentAt = stored.At.Time(), stored.SavedAt.Time()
	return saved
}
