// What operators do. Each action checks the effect of the commands that exit with 0. After a command that has failed or
// was killed, the result is unknown, so a command that changes the declared state is repeated until it succeeds.
import type { ActionName } from './generator.js'
import * as nodes from './node-actions.js'
import * as services from './service-actions.js'
import type { StepContext } from './step-context.js'
import * as volumes from './volume-actions.js'

export const actions: Readonly<Record<ActionName, (ctx: StepContext) => Promise<void>>> = {
  deploy: services.deploy,
  'bad deploy': services.deployBadRelease,
  rollback: services.rollBack,
  scale: services.scale,
  rebalance: services.rebalance,
  'update secret': services.updateSecret,
  'update certificate': services.updateCertificate,
  'renew certificate': services.renewCertificate,
  move: volumes.move,
  backup: volumes.backUp,
  restore: volumes.restore,
  cancel: volumes.cancel,
  'prune copies': volumes.pruneCopies,
  drain: nodes.drain,
  prune: nodes.prune,
  'change users': nodes.changeUsers,
  'swap roles': nodes.swapRoles,
  'replace host': nodes.replaceHost,
  'restart daemon': nodes.restartDaemon,
}
