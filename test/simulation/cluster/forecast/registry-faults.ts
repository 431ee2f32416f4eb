// Registries that go away, forget a manifest or expire a token, and the nodes' spare copies of images.
import { notFound, unavailable } from '../../../../src/common/index.js'
import { startSpareImages } from '../../../../src/daemon/spare-images.js'
import type { RegistryAuth } from '../../../../src/runtime/index.js'
import type { Host } from '../model/host.js'
import type { Simulation } from '../simulation.js'

export const REGISTRY_FAULTS = ['goes away', 'forgets the manifests', 'expires the token'] as const
export type RegistryFault = (typeof REGISTRY_FAULTS)[number]

/** The users that the registry knows. The token of a CI job can expire. */
export const JOB_LOGIN = { username: 'job', password: 'token' }
export const CLUSTER_LOGIN = { username: 'admin', password: 'secret' }

/** Makes the registries private for the daemons that run now, and returns the set of their faults, which is empty. */
export function installRegistryFaults(sim: Simulation): Set<RegistryFault> {
  const faults = new Set<RegistryFault>()
  const check = (name: string, auth?: RegistryAuth): void => {
    if (faults.has('goes away')) throw unavailable('registryUnreachable', 'connect ETIMEDOUT')
    const users = [CLUSTER_LOGIN, ...(faults.has('expires the token') ? [] : [JOB_LOGIN])]
    if (!users.some(({ username }) => username === auth?.username))
      throw notFound('pullDenied', `pull access denied for ${name}`)
    if (faults.has('forgets the manifests')) throw notFound('manifestUnknown', `manifest for ${name} not found`)
  }
  const guarded =
    <O extends { readonly auth?: RegistryAuth }, T>(request: (name: string, options: O) => Promise<T>) =>
    async (name: string, options: O): Promise<T> => {
      check(name, options.auth)
      return request(name, options)
    }
  for (const { daemon } of sim.hosts) {
    const { images } = daemon!.engine
    const { pull, remoteDigest, resolveRemote } = images
    Object.assign(images, {
      pull: guarded(pull),
      remoteDigest: guarded(remoteDigest),
      resolveRemote: guarded(resolveRemote),
    })
  }
  return faults
}

/** Starts the real code for spare copies in a host's daemon. `usedPercent` is how full its disk is. */
export function keepSpareImages(host: Host, usedPercent: () => number): void {
  const { sim } = host
  const daemon = host.daemon!
  const { images, distribution } = daemon.engine
  startSpareImages({
    clock: daemon.process,
    logger: sim.loggerOf(host),
    file: `${host.swarmDir}/spare-images.json`,
    images,
    containers: daemon.engine.containers,
    // The simulated pull does not estimate its size.
    distribution: {
      fetch: (name, options, fromRegistry) =>
        options.checkSpace!(0).then(() => distribution.fetch(name, options, fromRegistry)),
    },
    imageGc: { removeUnused: async () => false },
    swarm: () => daemon.swarm(),
    diskUsage: async () => {
      const usedBytes = usedPercent()
      return { usedBytes, availableBytes: 100 - usedBytes, usedInodes: 0, availableInodes: 0 }
    },
    warningPercent: () => 85,
  })
}
