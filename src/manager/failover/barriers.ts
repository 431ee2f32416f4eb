// Decides which volumes have write barriers (docs/internals/barriers.md). Pure.
import { BarrierTarget, FailoverRequest, type Volume } from '#proto'
import { losslessLabel } from '../../common/index.js'
import { possibleGateways } from '../gateway/gateway-nodes.js'
import { directAddressOf, stackOf, usesGateway } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { isProjectData } from '../problems/projects.js'
import { ConnectedServices, hostnames, listHomed, volumeName, writingServices } from '../volume-model/index.js'
import { wantsFailover } from './obstacles.js'

/** Whether the volume's label, or else the default of its project, asks for barriers. */
export function wantsBarriers(view: ReadView, volume: Volume): boolean {
  if (!wantsFailover(volume)) return false
  const isDefault = view.get('projectRecord', stackOf(volume.spec))?.hasBarriers === true
  return losslessLabel(volume.spec?.annotations?.labels) ?? (isDefault && isProjectData(view, volumeName(volume)))
}

/** Says why a volume that asks for barriers has none; "" if it has them whenever it is armed. */
export function barrierObstacle(view: ReadView, volume: Volume, connected = new ConnectedServices(view)): string {
  const gateways = possibleGateways(view)
  if (gateways.length === 0 || !connected.ofVolume(volume).some((group) => group.some(usesGateway)))
    return 'no gateway serves its stack'
  const withoutLua = gateways.filter(({ description }) => description?.gateway?.lacksLua)
  return withoutLua.length > 0 ? `HAProxy lacks Lua on ${hostnames(withoutLua)}` : ''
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
