package registry

import (
	"encoding/binary"
	"slices"
)

// commandKind is the first byte of an encoded command.
type commandKind byte

// The kinds. The number of a kind never gets another meaning, since old logs hold it.
const (
	kindGrant commandKind = iota + 1
	kindRenew
	kindRenewNamed
	kindPatch
	kindLeave
	kindEvict
	kindExpire
	kindServe
	kindCheck
	kindHold
	kindRelease
	kindSend
	kindAck
	kindNack
	kindRequeue
	kindSetRules    // from rules level 1 on
	kindCreateToken // this and the following from rules level 2 on
	kindRevokeToken
	kindSetQuotas
	kindEvictBy
	kindGrantDraining
	kindTxn
	kindRedeliver // this and the following from rules level 3 on
	kindLimitNamespaces
)

// commandHead is the length of a command's length and kind.
const commandHead = 5

func appendCommands(dst []byte, commands []Command) []byte {
	dst = slices.Grow(dst, beatBytes(commands))
	dst = binary.AppendUvarint(dst, uint64(len(commands)))
	for _, c := range commands {
		start := len(dst)
		dst = appendCommand(append(dst, 0, 0, 0, 0), c)
		binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	}
	return dst
}

// beatBytes returns about how many bytes the beats among the commands take. The room is
// reserved at once, so that a batch of thousands is not copied while it grows.
func beatBytes(commands []Command) (n int) {
	for _, c := range commands {
		if r, ok := c.(*Renew); ok {
			n += len(r.Beats) + len(r.NS) + 2*commandHead
		}
	}
	if n > 0 {
		n += 64 // for the other fields of the entry
	}
	return n
}

func appendCommand(dst []byte, c Command) []byte {
	switch c := c.(type) {
	case *Grant:
		if c.Draining {
			return c.append(append(dst, byte(kindGrantDraining)))
		}
		return c.append(append(dst, byte(kindGrant)))
	case *Renew:
		return append(appendString(append(dst, byte(kindRenew)), c.NS), c.Beats...)
	case *RenewNamed:
		return c.append(append(dst, byte(kindRenewNamed)))
	case *Patch:
		return c.append(append(dst, byte(kindPatch)))
	case *Leave:
		return c.append(append(dst, byte(kindLeave)))
	case *Evict:
		if c.By != "" {
			return appendString(appendString(appendString(append(dst, byte(kindEvictBy)), c.NS), c.ID), c.By)
		}
		return appendString(appendString(append(dst, byte(kindEvict)), c.NS), c.ID)
	case *Expire:
		return c.append(append(dst, byte(kindExpire)))
	case *Serve:
		return c.append(append(dst, byte(kindServe)))
	case *Check:
		return append(dst, byte(kindCheck))
	case *Hold:
		return c.append(append(dst, byte(kindHold)))
	case *Release:
		return appendString(appendString(append(dst, byte(kindRelease)), c.NS), c.Service)
	case *Send:
		return c.append(append(dst, byte(kindSend)))
	case *Ack:
		return c.append(append(dst, byte(kindAck)))
	case *Nack:
		return c.append(append(dst, byte(kindNack)))
	case *Requeue:
		return append(appendString(appendString(append(dst, byte(kindRequeue)), c.NS), c.ID), c.Message[:]...)
	case *SetRules:
		return c.append(append(dst, byte(kindSetRules)))
	case *CreateToken:
		return appendToken(append(dst, byte(kindCreateToken)), &c.Token)
	case *RevokeToken:
		return c.append(append(dst, byte(kindRevokeToken)))
	case *Txn:
		return c.append(append(dst, byte(kindTxn)))
	case *Redeliver:
		return c.append(append(dst, byte(kindRedeliver)))
	case *LimitNamespaces:
		return binary.AppendUvarint(append(dst, byte(kindLimitNamespaces)), uint64(c.Max))
	case *SetQuotas:
		return c.Quotas.append(append(dst, byte(kindSetQuotas)))
	}
	panic("registry: a command without a codec") // the set is closed
}

func (r *reader) commands() []Command {
	n := r.count(commandHead)
	if n == 0 {
		return nil
	}
	commands := make([]Command, 0, n)
	for ; n > 0 && !r.bad; n-- {
		commands = append(commands, r.framedCommand())
	}
	return commands
}

// framedCommand reads the length of a command and the command.
func (r *reader) framedCommand() Command {
	if len(r.data) < commandHead {
		r.fail()
		return nil
	}
	size := uint64(binary.BigEndian.Uint32(r.data))
	if size > uint64(len(r.data)-4) {
		r.fail()
		return nil
	}
	body := reader{data: r.data[4 : 4+size : 4+size]}
	r.data = r.data[4+size:]
	if r.replayed && !body.isReplayed() {
		return nil
	}
	c := body.command()
	r.newer = max(r.newer, body.newer)
	if c == nil || body.err() != nil {
		r.fail()
	}
	return c
}

// isReplayed says whether a command has an effect in a replay: it renews leases, or
// changes how renewals are applied.
func (r *reader) isReplayed() bool {
	if len(r.data) == 0 {
		return true // the caller decodes it, which fails
	}
	kind := commandKind(r.data[0])
	return kind == kindRenew || kind == kindRenewNamed || kind == kindSetRules
}

func (r *reader) command() Command {
	switch commandKind(r.byte()) {
	case kindGrant:
		return r.grant()
	case kindRenew:
		return r.renew()
	case kindRenewNamed:
		return &RenewNamed{NS: r.string(), ID: r.string(), Epoch: r.uvarint(), Seq: r.uvarint()}
	case kindPatch:
		return r.patch()
	case kindLeave:
		return &Leave{NS: r.string(), ID: r.string(), Epoch: r.uvarint()}
	case kindEvict:
		return &Evict{NS: r.string(), ID: r.string()}
	case kindExpire:
		return r.expire()
	case kindServe:
		return r.serve()
	case kindCheck:
		return &Check{}
	case kindHold:
		return r.hold()
	case kindRelease:
		return &Release{NS: r.string(), Service: r.string()}
	case kindSend:
		return r.send()
	case kindAck:
		return r.ack()
	case kindNack:
		return r.nack()
	case kindRequeue:
		return &Requeue{NS: r.string(), ID: r.string(), Message: r.messageID()}
	case kindSetRules:
		return r.setRules()
	case kindCreateToken:
		return &CreateToken{Token: r.token()}
	case kindRevokeToken:
		return r.revokeToken()
	case kindSetQuotas:
		return &SetQuotas{Quotas: r.quotas()}
	case kindGrantDraining:
		c := r.grant()
		c.Draining = true
		return c
	case kindRedeliver:
		return r.redeliver()
	case kindLimitNamespaces:
		return &LimitNamespaces{Max: r.uvarint32()}
	case kindTxn:
		return r.txn()
	case kindEvictBy:
		return &Evict{NS: r.string(), ID: r.string(), By: r.string()}
	}
	return nil
}

func (c *RenewNamed) append(dst []byte) []byte {
	dst = appendString(appendString(dst, c.NS), c.ID)
	return binary.AppendUvarint(binary.AppendUvarint(dst, c.Epoch), c.Seq)
}

func (c *Leave) append(dst []byte) []byte {
	return binary.AppendUvarint(appendString(appendString(dst, c.NS), c.ID), c.Epoch)
}

func (r *reader) renew() Command {
	c := &Renew{NS: r.string(), Beats: r.rest()}
	if len(c.Beats)%BeatSize != 0 {
		r.fail()
	}
	return c
}

func (c *Expire) append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, c.Term)
	dst = binary.AppendUvarint(dst, uint64(c.StallMS))
	return appendBurials(dst, c.Burials)
}

func (r *reader) expire() Command {
	return &Expire{Term: r.uvarint(), StallMS: r.uvarint32(), Burials: r.burials()}
}

func (c *Hold) append(dst []byte) []byte {
	dst = appendString(appendString(binary.AppendUvarint(dst, c.Term), c.NS), c.Service)
	dst = binary.AppendUvarint(appendString(dst, c.Reason), c.MaxMS)
	return appendBurials(binary.AppendUvarint(dst, c.RestMS), c.Burials)
}

func (r *reader) hold() Command {
	return &Hold{
		Term: r.uvarint(), NS: r.string(), Service: r.string(), Reason: r.string(),
		MaxMS: r.uvarint(), RestMS: r.uvarint(), Burials: r.burials(),
	}
}

func appendBurials(dst []byte, burials []Burial) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(burials)))
	for _, b := range burials {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, b.Epoch), b.Seq)
		dst = binary.AppendUvarint(dst, uint64(b.AgeMS))
		dst = binary.AppendUvarint(dst, uint64(b.OverdueMS))
	}
	return dst
}

func (r *reader) burials() []Burial {
	n := r.count(4)
	if n == 0 {
		return nil
	}
	burials := make([]Burial, n)
	for i := range burials {
		burials[i] = Burial{r.uvarint(), r.uvarint(), r.uvarint32(), r.uvarint32()}
	}
	return burials
}

func (c *Serve) append(dst []byte) []byte {
	dst = appendString(binary.AppendUvarint(dst, c.Term), c.ClusterID)
	return appendRetention(dst, c.Retention)
}

func (r *reader) serve() Command {
	return &Serve{Term: r.uvarint(), ClusterID: r.string(), Retention: r.retention()}
}

func appendRetention(dst []byte, k Retention) []byte {
	for _, v := range k.values() {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

// values lists all limits, in the order in which they are encoded.
func (k *Retention) values() [14]uint64 {
	m := &k.Mail
	return [...]uint64{
		k.CertificateMS, uint64(k.CertificateMax), k.EventMS, uint64(k.EventMax), k.EventBytes,
		uint64(m.Messages), m.Bytes, m.TotalBytes, uint64(m.MaxAttempts), uint64(m.Tombstones), m.TombstoneMS,
		uint64(m.Dead), m.DeadMS, uint64(m.Idle),
	}
}

func (r *reader) retention() Retention {
	return Retention{
		CertificateMS: r.uvarint(), CertificateMax: r.uvarint32(),
		EventMS: r.uvarint(), EventMax: r.uvarint32(), EventBytes: r.uvarint(),
		Mail: MailLimits{
			Messages: r.uvarint32(), Bytes: r.uvarint(), TotalBytes: r.uvarint(), MaxAttempts: r.uvarint32(),
			Tombstones: r.uvarint32(), TombstoneMS: r.uvarint(), Dead: r.uvarint32(), DeadMS: r.uvarint(), Idle: r.uvarint32(),
		},
	}
}

// maxRenewed bounds the beat results that are decoded together, since a few bytes can
// stand for many of them. A frame of a node has at most 10,000.
const maxRenewed = 1 << 16

// appendBeatResults encodes runs of equal results. Most leases of a batch have the same
// TTL and no mail, so the results of thousands of beats take a few bytes.
func appendBeatResults(dst []byte, beats []BeatResult) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(beats)))
	for len(beats) > 0 {
		n := 1
		for n < len(beats) && beats[n] == beats[0] {
			n++
		}
		dst = appendBeatResult(binary.AppendUvarint(dst, uint64(n)), &beats[0])
		beats = beats[n:]
	}
	return dst
}

func appendBeatResult(dst []byte, b *BeatResult) []byte {
	dst = append(dst, byte(b.Code))
	dst = binary.AppendUvarint(dst, uint64(b.TTL))
	dst = binary.AppendUvarint(dst, uint64(b.RemainingMS))
	dst = binary.AppendUvarint(dst, uint64(b.Pending))
	return binary.AppendUvarint(dst, b.Current)
}

func (r *reader) beatResults() []BeatResult {
	n := r.renewals()
	if n == 0 {
		return nil
	}
	beats := make([]BeatResult, n)
	for rest := beats; len(rest) > 0; {
		run := r.uvarint()
		if run == 0 || run > uint64(len(rest)) {
			r.fail()
			return nil
		}
		fillBeats(rest[:run], r.beatResult())
		rest = rest[run:]
	}
	return beats
}

// renewals reads how many beat results a Result has.
func (r *reader) renewals() int {
	n := r.uvarint()
	if n > uint64(maxRenewed-r.renewed) {
		r.fail()
		return 0
	}
	r.renewed += int(n)
	return int(n)
}

func fillBeats(beats []BeatResult, b BeatResult) {
	for i := range beats {
		beats[i] = b
	}
}

func (r *reader) beatResult() BeatResult {
	return BeatResult{Code(r.byte()), r.uvarint32(), r.uvarint32(), r.uvarint32(), r.uvarint()}
}

func (c *Send) append(dst []byte) []byte {
	dst = append(appendString(appendString(dst, c.NS), c.ID), c.Message[:]...)
	dst = appendString(binary.AppendUvarint(dst, c.TTL), c.Body.From)
	dst = append(dst, boolBit(c.Body.Binary, 1))
	return append(binary.AppendUvarint(dst, uint64(len(c.Body.Data))), c.Body.Data...)
}

// send reads a Send. Its body aliases the data.
func (r *reader) send() Command {
	c := &Send{NS: r.string(), ID: r.string(), Message: r.messageID(), TTL: r.uvarint()}
	c.Body.From = r.string()
	c.Body.Binary = r.flags(1) != 0
	c.Body.Data = r.bytes()
	return c
}

func (c *Ack) append(dst []byte) []byte {
	dst = binary.AppendUvarint(appendString(appendString(dst, c.NS), c.ID), c.Epoch)
	return appendMessageIDs(binary.AppendUvarint(dst, c.UpTo), c.Messages)
}

func (r *reader) ack() Command {
	return &Ack{NS: r.string(), ID: r.string(), Epoch: r.uvarint(), UpTo: r.uvarint(), Messages: r.messageIDs()}
}

func (c *Nack) append(dst []byte) []byte {
	dst = binary.AppendUvarint(appendString(appendString(dst, c.NS), c.ID), c.Epoch)
	dst = appendMessageIDs(dst, c.Messages)
	return appendString(binary.AppendUvarint(dst, uint64(c.Attempt)), c.Reason)
}

func (r *reader) nack() Command {
	return &Nack{
		NS: r.string(), ID: r.string(), Epoch: r.uvarint(), Messages: r.messageIDs(),
		Attempt: r.uvarint32(), Reason: r.string(),
	}
}

func (r *reader) messageID() (id MessageID) {
	if len(r.data) < len(id) {
		r.fail()
		return id
	}
	copy(id[:], r.data)
	r.data = r.data[len(id):]
	return id
}

func appendMessageIDs(dst []byte, ids []MessageID) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(ids)))
	for i := range ids {
		dst = append(dst, ids[i][:]...)
	}
	return dst
}

func (r *reader) messageIDs() []MessageID {
	n := r.count(len(MessageID{}))
	if n == 0 {
		return nil
	}
	ids := make([]MessageID, n)
	for i := range ids {
		ids[i] = r.messageID()
	}
	return ids
}

func appendMailResult(dst []byte, m *MailResult) []byte {
	dst = append(dst, m.Message.ID[:]...)
	dst = append(dst, byte(m.Message.State))
	for _, v := range [...]uint64{
		m.Message.Offset, uint64(m.Message.Attempts), uint64(m.Message.Size),
		uint64(m.Acked), uint64(m.Nacked), uint64(m.Dead), uint64(m.Pending),
	} {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

// mailResult reads a result without the key of the message, which means nothing to the
// node that asked.
func (r *reader) mailResult() *MailResult {
	m := &MailResult{Message: Message{ID: r.messageID(), State: MessageState(r.byte())}}
	m.Message.Offset, m.Message.Attempts, m.Message.Size = r.uvarint(), r.uvarint32(), r.uvarint32()
	m.Acked, m.Nacked, m.Dead, m.Pending = int(r.uvarint32()), int(r.uvarint32()), int(r.uvarint32()), int(r.uvarint32())
	return m
}
