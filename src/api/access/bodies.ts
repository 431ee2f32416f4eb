// Checks of bodies that this manager acts on itself, so that the leader never sees them.
import { forbidden } from '../../common/index.js'
import { object } from '../body.js'
import { EXEC_BODY } from '../convert/container-shape.js'

/** With another driver, the network would be created on this host. */
export function requireOverlay(body: unknown): void {
  const { Driver } = object<{ Driver?: string }>(body, { Driver: 'string' }, 'network')
  if (Driver !== 'overlay')
    throw forbidden(
      'localNetwork',
      `Driver: only an admin can create a network with the driver ${Driver || 'bridge'}; use --driver overlay`,
    )
}

export function refusePrivilegedExec(body: unknown): void {
  if (object<{ Privileged?: boolean }>(body, EXEC_BODY, 'exec').Privileged)
    throw forbidden('privilegedExec', 'Privileged: only an admin can run exec with --privileged')
}
