package packet

import (
	"hash/crc32"
	"strconv"
)

// retainedMark is the user property of a retained value that a gateway repeats without the retain flag, because with the
// flag it could overwrite a newer value. On a shared topic, the stored copies of a carry have it too.
const retainedMark = "turnout-retained"

// sumContent ties a mark to its message, because a device may copy the properties of a request into its reply.
func (p *Publish) sumContent() string {
	return strconv.FormatUint(uint64(crc32.Update(crc32.ChecksumIEEE(p.Topic), crc32.IEEETable, p.Payload)), 36)
}

// MarkRetained says in a user property that the message repeats a retained value.
func (p *Publish) MarkRetained() { p.AddUserProperty(retainedMark, p.sumContent()) }

// CutRetainedMark removes the property of [Publish.MarkRetained], and reports whether it was made for this message.
func (p *Publish) CutRetainedMark() bool {
	sum, found := p.CutUserProperty(retainedMark)
	return found && string(sum) == p.sumContent()
}
