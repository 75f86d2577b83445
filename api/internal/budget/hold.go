package budget

import (
	"context"
	"io"
)

// Hold is the part of a budget that one response has. Each method replaces what it had before.
// One goroutine uses it at a time, and ends with Release.
type Hold struct {
	budget  *Budget
	who     Caller
	account *account // nil while it has nothing
	claim   claim
}

// For returns an empty hold of a caller.
func (b *Budget) For(who Caller) Hold { return Hold{budget: b, who: who} }

// IsEmpty reports whether the hold has nothing.
func (h *Hold) IsEmpty() bool { return h.account == nil }

// Reserve waits until a response of about n bytes may be built. Its error is a refusal for the
// client, after which the hold is empty.
func (h *Hold) Reserve(ctx context.Context, n int) error {
	if h.account != nil && h.claim == (claim{stage: building, bytes: n}) {
		return nil
	}
	h.Release()
	return h.take(ctx, claim{stage: building, bytes: n})
}

// TryReserve is Reserve without waiting.
func (h *Hold) TryReserve(n int) bool { return h.try(claim{stage: building, bytes: n}) }

// Settle counts a finished response of n bytes. It waits like Reserve, unless the response is Small
// or the hold covers it. Responses that are sent from the same memory pass the same value as
// shared, and count once; others pass nil.
func (h *Hold) Settle(ctx context.Context, n int, shared any) error {
	if n <= Small {
		h.Release()
		return nil
	}
	return h.take(ctx, claim{finished, n, shared})
}

// TrySettle is Settle without waiting, for a response that is not shared.
func (h *Hold) TrySettle(n int) bool {
	if n <= Small {
		h.Release()
		return true
	}
	return h.try(claim{stage: finished, bytes: n})
}

// Force counts n bytes that are in memory already, whatever the limits are.
func (h *Hold) Force(n int) { h.ForceShared(n, nil) }

// ForceShared is Force with the parameter shared of Settle.
func (h *Hold) ForceShared(n int, shared any) {
	if n <= Small {
		h.Release()
		return
	}
	h.lock()
	defer h.unlock()
	h.replace(claim{finished, n, shared})
}

// IsOverdrawn reports whether the hold has bytes, and further ones would have to wait.
func (h *Hold) IsOverdrawn() bool {
	if h.account == nil {
		return false
	}
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	return h.account.obstacle(claim{stage: finished}) != nil
}

// Release empties the hold.
func (h *Hold) Release() {
	if h.account != nil {
		h.lock()
		defer h.unlock()
		h.replace(claim{})
	}
}

func (h *Hold) try(c claim) bool {
	h.lock()
	defer h.unlock()
	return h.admit(c)
}

func (h *Hold) take(ctx context.Context, c claim) error {
	h.lock()
	defer h.unlock()
	if h.admit(c) {
		return nil
	}
	err := h.budget.await(ctx, h, c)
	if err != nil {
		h.replace(claim{})
	}
	return err
}

func (h *Hold) admit(c claim) bool {
	ok := c.bytes <= h.claim.bytes || h.account.obstacle(c) == nil
	if ok {
		h.replace(c)
	}
	return ok
}

func (h *Hold) replace(c claim) {
	h.account.count(h.claim, -1)
	h.account.count(c, 1)
	h.claim = c
}

// lock locks the budget, and opens the account.
func (h *Hold) lock() {
	h.budget.mu.Lock()
	if h.account == nil {
		h.account = h.budget.open(h.who)
	}
}

// unlock passes on what was freed, and closes the account of an empty hold.
func (h *Hold) unlock() {
	h.budget.admitWaiters()
	if h.claim.bytes == 0 {
		h.budget.close(h.account)
		h.account = nil
	}
	h.budget.mu.Unlock()
}

// progressStep is how many bytes a client has to read for its progress to be noticed.
const progressStep = 512 << 10

// Write writes a part of the response to w. Its progress keeps the requests behind it waiting.
func (h *Hold) Write(w io.Writer, b []byte) error {
	for {
		n := min(len(b), progressStep)
		if _, err := w.Write(b[:n]); err != nil {
			return err
		}
		for a := h.account; a != nil; a = a.parent {
			a.progress.Add(1)
		}
		if b = b[n:]; len(b) == 0 {
			return nil
		}
	}
}
