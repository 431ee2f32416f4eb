import { NodeAvailability, NodeState, TaskState, UpdateState } from '#proto'
import { DEPLOYMENT_STATES } from '../../../src/common/api/deployment.js'
import type { StoreEvent } from '../../../src/manager/store/index.js'

const nameIn = (values: object, value: number | undefined): string =>
  Object.entries(values)
    .find(([, v]) => v === (value ?? 0))![0]
    .replace(/^(TASK|NODE)_/, '')
    .toLowerCase()

const hostOf = (nodeId: string): string => nodeId.split('x')[0] || '-'

/** One line about a change of the store. */
export const describeEvent = (event: StoreEvent): string => `    ${event.action} ${event.kind} ${summary(event)}`

function summary({ kind, object: o }: StoreEvent): string {
  switch (kind) {
    case 'task':
      return `${o.serviceAnnotations?.name}.${o.slot}.${o.id.slice(0, 5)} ${o.spec?.container?.image} on ${hostOf(o.nodeId)}: ${nameIn(TaskState, o.status?.state)}${o.status?.isStable ? ', stable' : ''}, desired ${nameIn(TaskState, o.desiredState)} ${o.status?.err}`
    case 'service':
      return `${o.spec?.annotations?.name} v${o.specVersion?.index} ${o.spec?.task?.container?.image} x${o.spec?.mode?.replicated?.replicas ?? ''}, stable ${o.stableSpec?.task?.container?.image}: ${nameIn(UpdateState, o.updateStatus?.state)} ${o.updateStatus?.message ?? ''} ${o.halt ? JSON.stringify(o.halt) : ''}`
    case 'node':
      return `${hostOf(o.id)}: ${nameIn(NodeState, o.status?.state)}${o.status?.unresponsive ? ', unresponsive' : ''}, ${nameIn(NodeAvailability, o.spec?.availability)}`
    case 'volume':
      return `${o.spec?.annotations?.name} on ${hostOf(o.home)}, generation ${o.generation}, state ${o.state}: ${o.move ? `moves to ${hostOf(o.move.target)}, phase ${o.move.phase}` : (o.lastMove?.error ?? '')}`
    case 'deployment':
      return `${o.id}: ${DEPLOYMENT_STATES[o.state]} ${o.error} ${o.rollbackError}`
    case 'backupJob': {
      const run = o.runs.at(-1)
      return `${o.id}: ${run ? `${run.restore ? 'restore' : 'backup'} on ${run.hostname} ${run.ended ? 'ended' : 'runs'} ${run.error}` : ''}`
    }
    case 'cluster':
      return o.maintenance?.operation?.message ?? ''
    default:
      return o.id
  }
}
