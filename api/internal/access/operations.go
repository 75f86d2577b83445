package access

// Operation is something that clients can ask a node to do. Several transports
// may offer it: an HTTP route, the loop for heartbeats, a session. They share its row in the
// table below, and a method in package ops that performs it.
type Operation struct {
	// Permission is what a token has to grant for the operation.
	Permission string
	// Commits is true for operations that commit a command through the log.
	// A session commits its commands in the order of its frames.
	Commits bool
}

// The table of operations.
var (
	OpRegister   = Operation{PermissionRegister, true}
	OpRenew      = Operation{PermissionRenew, false} // in batches, which have no order among themselves
	OpRenewBatch = Operation{PermissionRenewBatch, false}
	OpUpdate     = Operation{PermissionRenew, true} // or PermissionDrain: see Caller.permissionFor
	OpLeave      = Operation{PermissionLeave, true}
	OpEvict      = Operation{PermissionEvict, true} // the route of OpLeave, with evict=true
	OpRelease    = Operation{PermissionRelease, true}
	OpFind       = Operation{PermissionFind, false}
	OpFindOwn    = Operation{PermissionFindOwn, false} // OpFind of one lease, for a device
	OpWatch      = Operation{PermissionWatch, false}

	OpManageIncidents = Operation{PermissionManageIncidents, true} // dismiss, silence and declare
	OpBan             = Operation{PermissionBan, true}

	OpSend        = Operation{PermissionSend, true}
	OpReceive     = Operation{PermissionReceive, false}
	OpAcknowledge = Operation{PermissionReceive, true}
	OpCountMail   = Operation{PermissionCountMail, false}
	OpReadDead    = Operation{PermissionDeadLetters, false}
	OpRequeue     = Operation{PermissionDeadLetters, true}
	OpDiscard     = Operation{PermissionDeadLetters, true}
	OpReadWaiting = Operation{PermissionDeadLetters, false} // an owner counts as the id
	OpCancel      = Operation{PermissionDeadLetters, true}  // likewise
	OpMailUsage   = Operation{PermissionManageMail, false}
	OpDeleteMail  = Operation{PermissionManageMail, true}
	OpForgetOwner = Operation{PermissionManageMail, true}

	OpSession = Operation{PermissionSession, false} // each frame needs the permission of its own operation, too

	OpReadCluster = Operation{PermissionReadCluster, false}
	OpBackup      = Operation{PermissionBackup, false}
	OpRunCluster  = Operation{PermissionRunCluster, true}
	OpReadMetrics = Operation{PermissionReadMetrics, false}

	OpReadAccess    = Operation{PermissionReadAccess, false}
	OpReadUnsecured = Operation{PermissionReadUnsecured, false}
	OpReadSettings  = Operation{PermissionReadUnsecured, false} // the same audience: operators of the whole cluster
	OpManageTokens  = Operation{PermissionManageTokens, true}
	OpManageKeys    = Operation{PermissionManageKeys, true}
)
