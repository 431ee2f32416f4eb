import { forbidden, isKind, ShoalError } from '../common/index.js'
import type { CreateContainerBody } from '../engine/index.js'
import type { NetworkRecord } from '../overlay/index.js'
import type { ApiModules } from './contract.js'

/** Poll interval for a new network's allocation. All polls take 20 s, like the wait for a single address. */
const ALLOCATION_POLL_INTERVAL_MS = 100
const ALLOCATION_MAX_POLLS = 200

/** What a new network lacks at first. If its creator named the subnet, it has that from the start. */
const UNALLOCATED = ['noSubnet', 'noVni']

const isHostLocal = (reference: string): boolean =>
  ['', 'default', 'bridge', 'host', 'none'].includes(reference) || reference.startsWith('container:')

/** The networks that a container is to join, as the user named them. */
export const networksOf = (body: CreateContainerBody): string[] => [
  body.HostConfig?.NetworkMode ?? '',
  ...Object.keys(body.NetworkingConfig?.EndpointsConfig ?? {}),
]

/**
 * Makes networks of the cluster known to this host's engine, if a single container is to join them. The managers are
 * asked only for those that the host does not know, or that may be gone: then a new one can have the name. If nobody
 * knows a network, the engine refuses it. @throws forbidden, with Docker's message, for networks that only services may
 * use
 */
export async function ensureNetworks(m: ApiModules, references: readonly string[]): Promise<void> {
  for (const reference of new Set(references)) {
    if (isHostLocal(reference)) continue
    const here = findLocal(m, reference)
    if (here === null || (here !== 'several' && here.isUnsure)) await ensureNetwork(m, reference)
    else if (here !== 'several' && here.scope === 'swarm' && !here.attachable) throw notAttachable(here.name)
  }
}

/**
 * Runs `use` with the networks known. A host forgets a network of the cluster when the last container there has left
 * it, which may happen just before its use. Then it is made known again.
 */
export async function withNetworks<T>(m: ApiModules, references: readonly string[], use: () => Promise<T>): Promise<T> {
  await ensureNetworks(m, references)
  try {
    return await use()
  } catch (caught) {
    if (!(caught instanceof ShoalError && caught.code === 'noSuchNetwork')) throw caught
    await ensureNetworks(m, references)
    // Nobody has this network. `use` is complete, and its own error is the right one.
    if (references.some((r) => !isHostLocal(r) && findLocal(m, r) === null)) throw caught
    return use()
  }
}

/** Makes one network known. If it was just created, it has no addresses yet, and this waits for them. */
async function ensureNetwork(m: ApiModules, reference: string): Promise<void> {
  for (let polls = 1; ; polls++) {
    const network = await m.cluster.attachments()?.client.network(reference)
    if (!network) return
    if (!network.spec?.attachable) throw notAttachable(network.spec?.annotations?.name ?? network.id)
    try {
      await m.engine.networks.ensureSwarmNetwork(network)
      return
    } catch (caught) {
      if (!(caught instanceof ShoalError && UNALLOCATED.includes(caught.code)) || polls === ALLOCATION_MAX_POLLS)
        throw caught
    }
    await m.clock.sleep(ALLOCATION_POLL_INTERVAL_MS)
  }
}

/** The network of this name. If there are several, the engine takes the one whose id it has, or refuses. */
function findLocal(m: ApiModules, reference: string): NetworkRecord | 'several' | null {
  try {
    return m.engine.networks.findNetwork(reference)
  } catch (caught) {
    if (isKind(caught, 'notFound')) return null
    if (caught instanceof ShoalError && caught.code === 'ambiguousNetwork') return 'several'
    throw caught
  }
}

/** The error with Docker's message. */
export const notAttachable = (name: string): Error =>
  forbidden(
    'notAttachable',
    `Could not attach to network ${name}: rpc error: code = PermissionDenied desc = network ${name} not manually attachable`,
  )
