package presence

const OwnerSteps = ownerSteps

var MergeStatus = mergeStatus

// LimitLastSeen replaces the limits of one namespace and of all.
func (r *Reader) LimitLastSeen(inNamespace, all int) {
	r.lastSeen.maxInNamespace, r.lastSeen.max = inNamespace, all
}
