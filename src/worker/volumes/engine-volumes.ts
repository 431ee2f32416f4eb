import { VolumeHomes, VolumeRequest } from '#proto'
import { callUnary, writeError } from '../../common/grpc/index.js'
import { type Clock, isKind, ShoalError, unavailable } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import type { Engine } from '../../engine/index.js'
import type { LayerTool } from '../../runtime/index.js'
import type { ImageDistribution, SwarmContext } from '../images/index.js'
import { callManagers } from '../images/manager-client.js'
import { TASK_LABEL } from '../task-label.js'
import { PeerVolumeTransport } from './peer-transport.js'
import { PeerSnapshotTransport } from './standby/peer-transport.js'
import { VolumeAgent, type VolumeUser } from './volume-agent.js'
import type { VolumeState } from './volume-state.js'

export interface EngineVolumesModules {
  readonly clock: Clock
  readonly logger: Logger
  readonly engine: Engine
  readonly state: VolumeState
  readonly tool: LayerTool
  readonly server: ImageDistribution
  readonly nodeId: () => string
  readonly swarm: () => SwarmContext | null
}

const REMOVE_TIMEOUT_MS = 15_000

/** Creates the volume agent for this host's engine. */
export function createVolumeAgent(modules: EngineVolumesModules): VolumeAgent {
  const { containers, volumes } = modules.engine
  const { copies } = volumes
  const userOf = (user: string, name: string): VolumeUser | null => {
    try {
      const { name: containerName, config, mounts } = containers.get(user)
      const isWriter = mounts.some((m) => m.type === 'volume' && m.name === name && m.rw)
      return { name: containerName.replace(/^\//, ''), taskId: config.Labels?.[TASK_LABEL] ?? null, isWriter }
    } catch (caught) {
      if (isKind(caught, 'notFound')) return null
      throw caught
    }
  }
  return new VolumeAgent({
    ...modules,
    copies,
    userOf,
    sources: volumes.sources,
    transport: new PeerVolumeTransport({ ...modules, copies }),
    snapshotTransport: new PeerSnapshotTransport(modules),
    ensureImage: (reference, signal) => ensureImage(modules, reference, signal),
  })
}

async function ensureImage(
  { engine, server }: EngineVolumesModules,
  image: string,
  signal: AbortSignal,
): Promise<void> {
  try {
    await engine.images.get(image)
  } catch (caught) {
    if (!isKind(caught, 'notFound')) throw caught
    await server.fetch(image, { signal }, async () =>
      engine.images.pull(image, { auth: await server.credentials(image), signal }),
    )
  }
}

/** Asks the managers to forget a volume of which this node is the home. @throws conflict if a service names it */
export async function removeVolumeHome(swarm: SwarmContext | null, name: string): Promise<void> {
  try {
    if (swarm === null) throw unavailable('noManager', 'no manager is known to this node')
    const request = VolumeRequest.create({ name, nodeId: swarm.nodeId })
    await callManagers(swarm, (client) =>
      callUnary(client, VolumeHomes.Remove, request, { deadlineMs: REMOVE_TIMEOUT_MS }).catch((e: unknown) => {
        throw writeError(e, 'a manager')
      }),
    )
  } catch (caught) {
    // Another node is the home, so this copy is an outdated one.
    if (isKind(caught, 'forbidden') && ShoalError.from(caught).code === 'notManager') return
    if (!isKind(caught, 'unavailable') || ShoalError.from(caught).code === 'outcomeUnknown') throw caught
    throw unavailable(
      'noManager',
      `remove ${name}: the volume has a home in the swarm, and the managers cannot be asked whether a service needs it: ${ShoalError.from(caught).message}`,
    )
  }
}
