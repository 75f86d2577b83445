package history

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestMailboxes(t *testing.T) {
	checkHistories(t, []testHistory{
		{"a day", func(s *script) {
			s.recordSend("m1", 1)
			s.recordSend("m2", 2)
			s.recordPage(0, nil, newMessage("m1", 1, 0), newMessage("m2", 2, 0))
			s.recordNack(wire.Nack{IDs: []string{"m1"}, Attempt: 1}, 1, 0, 2)
			s.recordNack(wire.Nack{IDs: []string{"m1"}, Attempt: 1}, 0, 0, 2)
			s.recordPage(0, nil, newMessage("m2", 2, 0))
			s.recordPage(2, nil, newMessage("m1", 1, 1))
			s.recordAck(wire.Ack{UpTo: 2}, 1, 1) // m1 was nacked
			s.recordAck(wire.Ack{IDs: []string{"m1"}}, 1, 0)
			s.recordPage(0, nil)
			s.answer(s.Send(0, "box", "m1", 0), 200, wire.Sent{ID: "m1", Offset: 1, Duplicate: true, State: "acked", Revision: 60})
			s.answer(s.Status(0, "box", "m2"), 200, wire.MessageStatus{ID: "m2", Offset: 2, State: "acked"})
		}, ""},
		{"an ack up to a redelivered message", func(s *script) {
			s.recordSend("m1", 1)
			s.recordNack(wire.Nack{IDs: []string{"m1"}}, 1, 0, 1)
			s.recordPage(1, nil, newMessage("m1", 1, 1))
			s.recordAck(wire.Ack{UpTo: 1}, 1, 0)
			s.answer(s.Status(0, "box", "m1"), 200, wire.MessageStatus{ID: "m1", Offset: 1, State: "acked"})
		}, ""},
		{"lost", func(s *script) {
			s.recordSend("m1", 1)
			s.recordPage(0, nil)
		}, "read box"},
		{"from nobody", func(s *script) {
			s.recordPage(0, nil, newMessage("m1", 1, 0))
		}, "read box"},
		{"twice", func(s *script) {
			s.recordSend("m1", 1)
			s.recordPage(0, nil, newMessage("m1", 1, 0), newMessage("m1", 2, 0))
		}, "is now 2, and was 1"},
		{"a second effect", func(s *script) {
			s.recordSend("m1", 1)
			s.recordSend("m1", 1)
		}, "send box"},
		{"out of order", func(s *script) {
			s.recordSend("m1", 2)
			s.recordSend("m2", 1)
		}, "send box"},
		{"one offset for two", func(s *script) {
			s.recordSend("m1", 1)
			s.recordAck(wire.Ack{UpTo: 1}, 1, 0)
			s.recordSend("m2", 1)
		}, "send box"},
		{"back after an ack", func(s *script) {
			s.recordSend("m1", 1)
			s.recordAck(wire.Ack{IDs: []string{"m1"}}, 1, 0)
			s.recordPage(0, nil, newMessage("m1", 1, 0))
		}, "read box"},
		{"an ack that was forgotten", func(s *script) {
			s.recordSend("m1", 1)
			s.recordAck(wire.Ack{IDs: []string{"m1"}}, 1, 0)
			s.recordAck(wire.Ack{IDs: []string{"m1"}}, 1, 0)
		}, "ack box"},
		{"a wrong count", func(s *script) {
			s.recordSend("m1", 1)
			s.recordSend("m2", 2)
			s.recordAck(wire.Ack{IDs: []string{"m1"}}, 1, 0)
		}, "ack box"},
		{"a message that nobody knows", func(s *script) {
			s.refuse(s.Ack(0, "box", wire.Ack{IDs: []string{"m9"}}), wire.CodeMessageNotFound, nil)
			s.recordSend("m1", 1)
			s.refuse(s.Status(0, "box", "m1"), wire.CodeMessageNotFound, nil)
		}, "status box"},
		{"two readers that differ", func(s *script) {
			a, b := s.Send(0, "box", "m1", 0), s.Send(1, "box", "m2", 0)
			s.recordPage(0, nil, newMessage("m1", 1, 0))
			s.recordPage(0, nil, newMessage("m2", 2, 0))
			s.answer(a, 201, wire.Sent{Offset: 1, State: "pending"})
			s.answer(b, 201, wire.Sent{Offset: 2, State: "pending"})
		}, "read box"},
		{"a nack too many", func(s *script) {
			s.recordSend("m1", 1)
			for range 4 {
				s.recordNack(wire.Nack{IDs: []string{"m1"}}, 1, 0, 1)
			}
			s.recordNack(wire.Nack{IDs: []string{"m1"}}, 1, 1, 0)
			s.answer(s.Status(0, "box", "m1"), 200, wire.MessageStatus{Offset: 1, State: "dead"})
		}, ""},
		{"dead too soon", func(s *script) {
			s.recordSend("m1", 1)
			s.recordNack(wire.Nack{IDs: []string{"m1"}}, 1, 1, 0)
		}, "nack box"},
		{"pages", func(s *script) {
			s.recordSend("m1", 1)
			s.recordSend("m2", 2)
			s.answer(s.Read(0, "box", 0, 1), 200, wire.MessagesPage{Messages: []wire.Message{newMessage("m1", 1, 0)}, Next: 1})
			s.recordPage(1, nil, newMessage("m2", 2, 0))
		}, ""},
	})
}

func TestOpenMailOperations(t *testing.T) {
	checkHistories(t, []testHistory{
		{"sent again", func(s *script) {
			s.Send(0, "box", "m1", 0)
			s.answer(s.Send(0, "box", "m1", 0), 200, wire.Sent{Offset: 1, Duplicate: true, State: "pending"})
			s.recordPage(0, nil, newMessage("m1", 1, 0))
		}, ""},
		{"sent again, and both have one effect", func(s *script) {
			s.Send(0, "box", "m1", 0)
			s.recordSend("m1", 1)
			s.recordAck(wire.Ack{UpTo: 1}, 1, 0)
			s.recordPage(0, nil, newMessage("m1", 1, 0))
		}, "read box"},
		{"an ack", func(s *script) {
			s.recordSend("m1", 1)
			s.Ack(0, "box", wire.Ack{IDs: []string{"m1"}})
			s.recordPage(0, nil, newMessage("m1", 1, 0))
			s.recordPage(0, nil)
		}, ""},
		{"an ack of a message that another named before it was sent", func(s *script) {
			s.recordSend("m1", 1)
			s.recordAck(wire.Ack{IDs: []string{"m1", "m2"}}, 1, 0)
			s.answer(s.Send(0, "box", "m2", 0), 201, wire.Sent{ID: "m2", Offset: 2, State: "pending", Revision: 60})
			s.Ack(1, "box", wire.Ack{IDs: []string{"m2"}})
			s.recordPage(0, nil)
		}, ""},
		{"an ack of a nacked message, which an ack up to its offset had spared", func(s *script) {
			s.recordSend("m1", 1)
			s.recordNack(wire.Nack{IDs: []string{"m1"}}, 1, 0, 1)
			s.recordAck(wire.Ack{UpTo: 1}, 0, 1)
			s.Ack(0, "box", wire.Ack{IDs: []string{"m1"}})
			s.answer(s.Send(0, "box", "m2", 0), 201, wire.Sent{ID: "m2", Offset: 2, State: "pending", Revision: 50})
			s.recordAck(wire.Ack{IDs: []string{"m2"}}, 1, 0)
		}, ""},
		{"a late ack up to an offset, which ends the nacked message that an earlier one had spared", func(s *script) {
			s.recordSend("m1", 1)
			s.recordNack(wire.Nack{IDs: []string{"m1"}}, 1, 0, 1)
			s.recordAck(wire.Ack{UpTo: 1}, 0, 1)
			s.Ack(0, "box", wire.Ack{UpTo: 1})
			s.recordPage(1, nil, newMessage("m1", 1, 1))
			s.answer(s.Status(0, "box", "m1"), 200, wire.MessageStatus{ID: "m1", Offset: 1, State: "acked"})
		}, ""},
		{"an ack up to an offset that would have to come before its request", func(s *script) {
			s.recordSend("m1", 1)
			s.recordNack(wire.Nack{IDs: []string{"m1"}}, 1, 0, 1)
			s.recordAck(wire.Ack{UpTo: 1}, 0, 1)
			s.answer(s.Status(0, "box", "m1"), 200, wire.MessageStatus{ID: "m1", Offset: 1, State: "acked"})
			s.Ack(0, "box", wire.Ack{UpTo: 1})
		}, "box"},
		{"an ack that came and went", func(s *script) {
			s.recordSend("m1", 1)
			s.Ack(0, "box", wire.Ack{IDs: []string{"m1"}})
			s.recordPage(0, nil)
			s.recordPage(0, nil, newMessage("m1", 1, 0))
		}, "read box"},
		{"a message that nobody saw is counted", func(s *script) {
			s.Send(0, "box", "m0", 0)
			s.recordSend("m1", 2)
			s.recordAck(wire.Ack{IDs: []string{"m1"}}, 1, 1)
		}, ""},
		{"a message that nobody sent is counted", func(s *script) {
			s.recordSend("m1", 2)
			s.recordAck(wire.Ack{IDs: []string{"m1"}}, 1, 1)
		}, "ack box"},
	})
}

func TestMailExpires(t *testing.T) {
	brief := func(s *script) {
		s.answer(s.Send(0, "box", "m1", time.Second), 201, wire.Sent{Offset: 1, State: "pending"})
	}
	gap := &wire.Gap{From: 1, To: 1, Cause: "expired"}
	checkHistories(t, []testHistory{
		{"on time, with a gap", func(s *script) {
			brief(s)
			advanceTime(time.Second)
			s.recordPage(0, gap)
			s.answer(s.Send(0, "box", "m1", time.Second), 200, wire.Sent{Offset: 1, Duplicate: true, State: "expired"})
		}, ""},
		{"early", func(s *script) {
			brief(s)
			advanceTime(time.Second - 1)
			s.recordPage(0, gap)
		}, "read box"},
		{"without a gap", func(s *script) {
			brief(s)
			advanceTime(time.Second)
			s.recordPage(0, nil)
		}, "read box"},
		{"and comes back", func(s *script) {
			brief(s)
			advanceTime(time.Second)
			s.recordPage(0, gap)
			s.recordPage(0, nil, newMessage("m1", 1, 0))
		}, "read box"},
	})
}
