import type { Socket } from 'node:dgram'
import type { Clock } from '../../../common/clock.js'
import type { Api } from '../../daemon-api.js'
import { dockerdOf } from '../../docker/processes.js'
import type { HostOperations } from '../contract.js'
import { EngineApi } from '../engine-api.js'
import { checkDocker, Daemons } from './daemons.js'
import { requestEngine } from './engine-socket.js'
import { importImages } from './images.js'
import { answerUdp, probeTcp, probeUdp } from './probes.js'
import { VolumeCopier } from './volumes.js'

export interface LocalModules {
  readonly clock: Clock
  /** This host's shoald, for requests with a stream as their body. */
  readonly api: Api
  /** The path of shoal-layer. */
  readonly layerTool: string
}

/** Operations with something to release when the command ends. */
export interface HostSession {
  readonly operations: HostOperations
  close(): Promise<void>
}

/** The operations on the host of this process. */
export function localSession({ clock, api, layerTool }: LocalModules): HostSession {
  const shoal = new EngineApi({ request: requestEngine }, 'shoal')
  const daemons = new Daemons({ clock, shoal })
  const copier = new VolumeCopier({ clock, shoal, layerTool })
  let responder: Socket | null = null
  const operations: HostOperations = {
    request: requestEngine,
    configureShoal: (settings) => daemons.configureShoal(settings),
    async answerUdp(port) {
      await new Promise<void>((resolve) => responder?.close(resolve) ?? resolve())
      responder = null
      if (port !== null) responder = await answerUdp(port)
    },
    probeUdp: (address, port) => probeUdp(clock, address, port),
    probeTcp: (address, port) => probeTcp(clock, address, port),
    importImages: (dockerRoot, names) => importImages(api, dockerRoot, names),
    precopyVolume: (copy) => copier.precopy(copy),
    finishVolume: (copy) => copier.finish(copy),
    isDockerRunning: async (dockerRoot) => (await dockerdOf(dockerRoot)) !== null,
    checkDocker: (dockerRoot, unitFile) => checkDocker(clock, dockerRoot, unitFile),
    stopDocker: () => daemons.stopDocker(),
    replaceDocker: (dockerRoot) => daemons.replaceDocker(dockerRoot),
    startDocker: (dockerRoot) => daemons.startDocker(dockerRoot),
    saveShoalState: (switchId) => daemons.saveShoalState(switchId),
  }
  return {
    operations,
    async close() {
      await operations.answerUdp(null)
      await copier.close()
    },
  }
}
