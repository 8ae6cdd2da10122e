package statedir

import (
	"encoding/json"

	"rollcall/control"
)

// The founder's record is stored twice. Releases 79ca8ad and a77cee4 read only RecordFile and reject unknown fields, so
// that file keeps their format, and WholeRecordFile holds the complete record. A host can therefore be downgraded to
// those releases. After the next upgrade, LoadRecord merges whatever they wrote.

// encodeOldFormat returns the content of RecordFile for r.
func encodeOldFormat(r *control.InstanceRecord) ([]byte, error) {
	old := r.InFirstForm()
	text, err := json.Marshal(&old)
	return append(text, '\n'), err
}
