// Decides which volumes have write barriers, and says whether their failover would be lossless (docs/internals/barriers.md). Pure.
import { BarrierTarget, FailoverRequest, type Node, type Service, type Volume } from '#proto'
import { LOSSLESS_LABEL, losslessLabel } from '../../common/index.js'
import { listOf } from '../../common/list-of.js'
import { versionNeededFor } from '../../common/rules/features.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { commitsAsynchronously } from '../../common/rules/unprotected-writes.js'
import { LEASE_PORT } from '../../common/rules/volume-failover.js'
import { possibleGateways } from '../gateway/gateway-nodes.js'
import { directAddressOf, hasFeature, hostnameOf, isLostNode, stackOf, usesGateway } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { nodeFailure, problemKey } from '../problems/problem-key.js'
import { isProjectData } from '../problems/projects.js'
import { hostnames, listHomed, memberNames, standbyStatus, volumeName } from '../volume-model/index.js'
import { wantsFailover } from './obstacles.js'
import { grantReport, reportedText } from './reports.js'

/** The obstacle to a lossless failover that ends with the next heartbeats and snapshot. */
export const CATCHING_UP = 'its standby is catching up'

/** Whether the volume's label, or else the default of its project, asks for barriers. */
export function wantsBarriers(view: ReadView, volume: Volume): boolean {
  if (!wantsFailover(volume)) return false
  const isDefault = view.get('projectRecord', stackOf(volume.spec))?.hasBarriers === true
  return losslessLabel(volume.spec?.annotations?.labels) ?? (isDefault && isProjectData(view, volumeName(volume)))
}

/** Returns the services that may write to the volume when they answer a request: those that mount it, and their stacks. */
export function writingServices(view: ReadView, volume: Volume): Service[] {
  const users = view.servicesUsingVolumes(memberNames(view, volume))
  const [ids, stacks] = [new Set(users.map(({ id }) => id)), new Set(users.map(({ spec }) => stackOf(spec)))]
  stacks.delete('')
  return view.list('service').filter(({ id, spec }) => ids.has(id) || stacks.has(stackOf(spec)))
}

/** Returns a service of the volume whose acknowledged commits may be in no snapshot. */
export const asynchronousDatabase = (view: ReadView, volume: Volume): Service | undefined =>
  view.servicesUsingVolumes(memberNames(view, volume)).find(({ spec }) => {
    const { command = [], args = [] } = spec?.task?.container ?? {}
    return commitsAsynchronously([...command, ...args])
  })

/** Says why a volume that asks for barriers has none; "" if it has them whenever it is armed. */
function barrierObstacle(view: ReadView, volume: Volume): string {
  const gateways = possibleGateways(view)
  if (gateways.length === 0 || !writingServices(view, volume).some(usesGateway)) return 'no gateway serves its stack'
  const withoutLua = gateways.filter(({ description }) => description?.gateway?.lacksLua)
  return withoutLua.length > 0 ? `HAProxy lacks Lua on ${hostnames(withoutLua)}` : ''
}

/** Says which gateways let the ends of streams pass; "" if none does. A standby of their release does not know of that. */
export function olderGatewayObstacle(view: ReadView): string {
  const older = possibleGateways(view).filter((node) => !hasFeature(node, 'stream-barriers'))
  return older.length > 0 ? `the gateway on ${hostnames(older)} needs ${versionNeededFor('stream-barriers')}` : ''
}

/** Returns the gateways whose responses wait for the volume's standby. There are none if it has no barriers. */
export function barrierGatewayIds(view: ReadView, volume: Volume): string[] {
  if (!wantsBarriers(view, volume) || barrierObstacle(view, volume)) return []
  return possibleGateways(view)
    .map(({ id }) => id)
    .sort()
}

/** Returns what a gateway needs to know of the volumes that ask for barriers. */
export function barrierTargets(view: ReadView, gatewayId: string): BarrierTarget[] {
  return listHomed(view).flatMap((volume) => {
    if (!wantsBarriers(view, volume)) return []
    const { id: volumeId, generation, failoverEpoch: epoch, home, standby, lease } = volume
    const isArmed = volume.isArmed && lease?.gatewayIds.includes(gatewayId) === true
    return BarrierTarget.create({
      ...{ volumeId, name: volumeName(volume), generation, epoch, isArmed },
      serviceIds: writingServices(view, volume).map(({ id }) => id),
      failedGeneration: volume.lastFailover?.generation ?? 0,
      ...(isArmed && {
        leaseId: lease!.id,
        isFailingOver: lease!.request === FailoverRequest.FAILOVER_MANUAL,
        isHome: home === gatewayId,
        homeId: home,
        homeAddress: directAddressOf(view.get('node', home)),
        standbyId: standby!.nodeId,
        standbyAddress: directAddressOf(view.get('node', standby!.nodeId)),
      }),
    })
  })
}

/** Says why a failure of the home could lose acknowledged writes now; "" if it would not. Null if the volume asks for no barriers. */
export function losslessObstacle(view: ReadView, volume: Volume): string | null {
  if (!wantsBarriers(view, volume)) return null
  const obstacle = barrierObstacle(view, volume) || olderGatewayObstacle(view)
  if (obstacle) return obstacle
  const database = asynchronousDatabase(view, volume)
  if (database) return `${database.spec?.annotations?.name} has synchronous_commit=off`
  if (!volume.isArmed) return 'it is not armed'
  if (isLostNode(view.get('node', volume.standby?.nodeId ?? ''))) return 'its standby is down'
  if (volume.cutover) return 'a rehearsed deploy is updating it'
  const report = grantReport(view, volume)?.barriers
  if (report?.isWaived) return `writes do not wait for its standby: ${waiverCause(view, volume)}`
  const silent = silentGateways(view, volume)
  if (silent.length > 0) return `its standby does not hear the gateway on ${hostnames(silent)}`
  if (report?.isReady) return ''
  const error = standbyStatus(view, volume)?.error
  return error ? `its standby receives no snapshots: ${reportedText(error)}` : CATCHING_UP
}

const silentGateways = (view: ReadView, volume: Volume): Node[] =>
  grantReport(view, volume)?.barriers?.silentGatewayIds.flatMap((id) => view.get('node', id) ?? []) ?? []

const waiverCause = (view: ReadView, volume: Volume): string =>
  reportedText(standbyStatus(view, volume)?.error ?? '') || 'its snapshots take too long'

/** Volumes whose barriers have not worked for a while. A host that is down has a problem of its own. */
export const barrierProblems: ProblemRule = (view) =>
  view.list('volume').flatMap((volume): Problem | [] => {
    const report = volume.isArmed && volume.lease?.gatewayIds.length ? grantReport(view, volume)?.barriers : null
    if (!report) return []
    const [name, standby] = [volumeName(volume), view.get('node', volume.standby!.nodeId)!]
    const subject = { type: 'volume', name } as const
    const silent = report.isSilenceLasting ? silentGateways(view, volume).filter((node) => !isLostNode(node)) : []
    const causedBy = [
      ...[volume.home, standby.id].flatMap(nodeFailure),
      problemKey({ kind: 'standby_behind', subject }),
    ]
    const common = { kind: 'failover_not_lossless', subject, causedBy, reportedBy: standby.id } as const
    const lead = `could lose acknowledged writes in a failover, since its standby on ${hostnameOf(standby)}`
    if (report.isWaiverLasting)
      return {
        ...common,
        cause: `${lead} has been too slow for writes to wait for it: ${waiverCause(view, volume)}`,
        ...remedy(
          `check the write rate, the disks and the network of ${listOf([volume.homeHostname, hostnameOf(standby)])}`,
          isProjectData(view, name)
            ? step`or accept the loss of the last writes: \`shoal protect --no-lossless\`, and deploy again`
            : `or accept the loss of the last writes: set the label ${LOSSLESS_LABEL}=false`,
        ),
      }
    if (silent.length === 0) return []
    return {
      ...common,
      cause: `${lead} does not hear the gateway on ${hostnames(silent)}`,
      remedy: `check shoald there, and that it reaches ${hostnameOf(standby)} on port ${LEASE_PORT}/tcp`,
    }
  })
