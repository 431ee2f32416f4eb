// The volumes of a stack on all nodes, for a manager.
import { type Caller, CopyState, VolumeRequest } from '#proto'
import { conflict, ShoalError, STACK_LABEL, unavailable } from '../common/index.js'
import { requestJsonLines } from '../common/json-lines-request.js'
import { authorizeVolumeRemoval, type ClusterVolume, hostnameOf, type NodeProxy, stackOf } from '../manager/index.js'
import type { ApiModules } from './contract.js'

/** How long a node has to list its volumes, and to remove one, in ms. */
const TIMEOUTS_MS = { GET: 10_000, POST: 600_000 } as const

interface StackVolumes {
  readonly Volumes: { readonly NodeID: string; readonly Hostname: string; readonly Name: string }[]
  /** Host names. */
  readonly Unreachable: string[]
}

interface Removal {
  readonly Removed: string[]
  readonly Errors: string[]
  readonly Warnings: string[]
}

async function askNode(
  proxy: NodeProxy,
  nodeId: string,
  method: 'GET' | 'POST',
  path: string,
): Promise<Record<string, unknown>> {
  const signal = AbortSignal.timeout(TIMEOUTS_MS[method])
  for await (const answer of requestJsonLines(
    await proxy.connect(nodeId, signal),
    method,
    `/shoal/node/${path}`,
    signal,
  ))
    return answer
  throw unavailable('nodeSilent', 'the node did not answer')
}

/** Asks every node for the volumes with the stack's label. */
export async function listStackVolumes(m: ApiModules, stack: string): Promise<StackVolumes> {
  // If this node is not a manager, this throws the explanation.
  m.cluster.control()
  const proxy = m.cluster.nodeProxy()!
  const { Volumes, Unreachable }: StackVolumes = { Volumes: [], Unreachable: [] }
  await Promise.all(
    proxy.nodes().map(async ({ nodeId, hostname, isReady }) => {
      if (!isReady) return void Unreachable.push(hostname)
      try {
        const answer = await askNode(proxy, nodeId, 'GET', `volumes?stack=${encodeURIComponent(stack)}`)
        for (const v of answer.Volumes as { Name: string }[]) Volumes.push({ ...v, NodeID: nodeId, Hostname: hostname })
      } catch {
        // The node has just gone down, or its version does not have the route.
        Unreachable.push(hostname)
      }
    }),
  )
  return { Volumes, Unreachable: Unreachable.sort() }
}

/**
 * Removes the volumes with the stack's label, with their homes and retired copies. It can be repeated for those that have
 * failed. @throws conflict `stackHasServices`
 */
export async function removeStackVolumes(m: ApiModules, stack: string, caller: Caller | null): Promise<Removal> {
  const listed = await listStackVolumes(m, stack)
  const { access, volumes } = m.cluster.features()
  const known = await volumes.list()
  const view = access.directory.view()
  const services = view.list('service').filter((service) => !service.pendingDelete)
  if (services.some(({ spec }) => stackOf(spec) === stack))
    throw conflict(
      'stackHasServices',
      `stack ${stack} has services: remove it with "shoal stack rm --volumes ${stack}"`,
    )
  const isOfStack = (v: ClusterVolume): boolean =>
    v.labels[STACK_LABEL] === stack || v.copies.some(({ copy }) => copy.stack === stack)
  const names = new Set([...listed.Volumes.map((v) => v.Name), ...known.filter(isOfStack).map((v) => v.name)])
  const result: Removal = { Removed: [], Errors: [], Warnings: [] }
  // A group goes with its last member, which leaves only its retired copies.
  const isGroup = (name: string): number => Number(known.some((v) => v.group?.name === name))
  for (const name of [...names].sort().sort((a, b) => isGroup(a) - isGroup(b)))
    try {
      const volume = known.find((v) => v.name === name)
      // Anonymous volumes go with their containers.
      if (/^[0-9a-f]{64}$/.test(name)) continue
      authorizeVolumeRemoval(view, caller, name)
      if (
        volume?.services.length ||
        services.some(({ spec }) => spec?.task?.container?.mounts.some((mount) => mount.source === name))
      )
        throw conflict('volumeInUse', 'a service outside the stack mounts it')
      const keptOn = await removeEverywhere(m, { stack, name, listed, volume })
      if (keptOn === null) result.Removed.push(name)
      else
        result.Warnings.push(
          `volume ${name} stays on ${keptOn}, since it existed before the stack: to delete it, an admin runs "shoal volume rm ${name}" there`,
        )
    } catch (e) {
      result.Errors.push(`failed to remove volume ${name}: ${ShoalError.from(e).message}`)
    }
  return result
}

/** Returns the host name of the volume's home if that keeps the data, which was not created for the project. */
async function removeEverywhere(
  m: ApiModules,
  {
    stack,
    name,
    listed,
    volume,
  }: { stack: string; name: string; listed: StackVolumes; volume: ClusterVolume | undefined },
): Promise<string | null> {
  const proxy = m.cluster.nodeProxy()!
  const home = volume?.volume?.spec?.annotations?.labels[STACK_LABEL] === stack ? volume.volume : null
  const ids = home ? [home.id, volume!.id] : []
  // A volume keeps the labels that it was created with, such as those of `compose up` after a takeover.
  const isOlder = ({ node, copy }: ClusterVolume['copies'][number]): boolean =>
    node.id === home?.home && copy.state === CopyState.COPY_ACTIVE && copy.stack === ''
  const copies =
    volume?.copies.filter((c) => c.copy.stack === stack || ids.includes(c.copy.volumeId) || isOlder(c)) ?? []
  const silent = listed.Unreachable.find((hostname) =>
    [...copies, ...(volume?.groupCopies ?? [])].some(({ node }) => node.description?.hostname === hostname),
  )
  if (silent)
    throw unavailable(
      'nodeDown',
      `it is on ${silent}, which does not answer: repeat the command when the node is back or removed`,
    )
  for (const { NodeID } of listed.Volumes.filter((v) => v.Name === name))
    await askNode(proxy, NodeID, 'POST', `volumes/remove?${new URLSearchParams({ stack, name })}`)
  const older = copies.find(isOlder)?.node
  const path = `volumes/remove?${new URLSearchParams({ stack, name, compose: '1' })}`
  const isKept = older && !(await askNode(proxy, older.id, 'POST', path)).IsRemoved
  if (home) await m.cluster.features().volumes.remove(VolumeRequest.create({ name }))
  for (const { node, copy } of copies.filter((c) => c.copy.state === CopyState.COPY_RETIRED))
    await askNode(proxy, node.id, 'POST', `volume-copies/remove?id=${encodeURIComponent(copy.id)}`)
  return isKept ? hostnameOf(older) : null
}
