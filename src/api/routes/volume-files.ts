import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { CopyState, type Node, NodeState } from '#proto'
import type { RetiredCopyJson } from '../../common/api/cluster-volume.js'
import { invalid, newHexId, notFound, rfc3339, unavailable } from '../../common/index.js'
import { shortPointId } from '../../common/rules/restore-points.js'
import { retirementMs } from '../../common/rules/retired-copy.js'
import { archiveInTree, listInTree, statInTree, type Tree } from '../../engine/index.js'
import { type ClusterVolume, hostnameOf } from '../../manager/index.js'
import { defaultLayerTool, LayerTool } from '../../runtime/index.js'
import type { ApiModules } from '../contract.js'
import { forward } from '../node-proxy/forward.js'
import { type Query, text } from '../query.js'
import { clientGone } from '../streams.js'
import { archivePath, setPathStat } from './container-archive.js'

type P = { Params: { name: string } }

/** The calls behind `volume cp` and `volume files`. `?copy=ID` names a retired or unused copy; without it, the home's is read. */
export function registerVolumeFiles(app: FastifyInstance, m: ApiModules): void {
  const volumes = (): Promise<readonly ClusterVolume[]> => m.cluster.features().volumes.list()

  app.get<P>('/shoal/volumes/:name/retired-copies', async ({ params: { name } }) =>
    retiredCopies(await volumes(), name).map(({ node, copy }): RetiredCopyJson => {
      const retiredMs = retirementMs(copy.id)
      return {
        ID: copy.id,
        NodeID: node.id,
        Hostname: hostnameOf(node),
        RetiredAt: retiredMs === null ? null : rfc3339(retiredMs),
        Group: copy.name === name ? '' : copy.name,
      }
    }),
  )

  const toNode = (call: string) => async (request: FastifyRequest<P>, reply: FastifyReply) => {
    const [q, { name }] = [request.query as Query, request.params]
    const path = archivePath(q)
    const reference = text(q, 'point')
    if (reference && text(q, 'copy')) throw invalid('conflictingOptions', 'give either a restore point or a copy')
    const point = reference && (await m.cluster.features().volumes.resolvePoint({ name, reference }))
    const all = await volumes()
    const copy = text(q, 'copy') || onlyCopyWithoutHome(all, name)
    const node = holderOf(all, name, copy)
    const proxy = m.cluster.nodeProxy()
    if (proxy === null) throw unavailable('starting', 'this manager is starting; try again')
    const connection = await proxy.connect(node.id, clientGone(request))
    const url = `/shoal/node/volume-files/${encodeURIComponent(name)}/${call}?${new URLSearchParams({ path, copy, point })}`
    await forward(m, request, reply, connection, { path: url, isStream: false }).catch((caught: unknown) => {
      connection.destroy()
      throw caught
    })
    return reply
  }
  app.head<P>('/shoal/volumes/:name/archive', toNode('archive'))
  app.get<P>('/shoal/volumes/:name/archive', toNode('archive'))
  app.get<P>('/shoal/volumes/:name/files', toNode('files'))

  const fileOf = ({ params, query }: FastifyRequest<P>): [Tree, string] => [
    pointTree(m, params.name, text(query as Query, 'point')) ?? treeOf(m, params.name, text(query as Query, 'copy')),
    archivePath(query as Query),
  ]
  app.head<P>('/shoal/node/volume-files/:name/archive', async (request, reply) => {
    setPathStat(reply, await statInTree(...fileOf(request)))
    return reply.code(200).send()
  })
  app.get<P>('/shoal/node/volume-files/:name/archive', async (request, reply) => {
    const { stat, tar } = await archiveInTree(...fileOf(request), new LayerTool(defaultLayerTool()))
    setPathStat(reply, stat)
    return reply.type('application/x-tar').send(tar)
  })
  app.get<P>('/shoal/node/volume-files/:name/files', (request) => listInTree(...fileOf(request)))
}

/** Those of that name, and those of groups that had it as a member. The newest is first. */
export function retiredCopies(volumes: readonly ClusterVolume[], name: string): ClusterVolume['copies'] {
  const found = volumes
    .flatMap(({ copies }) => copies)
    .filter(({ copy }) => copy.state === CopyState.COPY_RETIRED && [copy.name, ...copy.members].includes(name))
  // A host that has joined again is listed twice, and one of its nodes is down.
  const downFirst = found.toSorted((a, b) => Number(isDown(b.node)) - Number(isDown(a.node)))
  const byRetirement = [...new Map(downFirst.map((c) => [c.copy.id, c])).values()].sort((a, b) =>
    a.copy.id < b.copy.id ? 1 : -1,
  )
  // A standby may be retired after its home's copy, but lacks the last writes. The managers record only homes.
  const formerHomes = new Set(
    volumes.flatMap(({ formerCopies = [] }) =>
      formerCopies.flatMap(({ copy, former }) => (former.writesUntil ? copy.id : [])),
    ),
  )
  const ranked = byRetirement.map((found, position) => {
    const { id, volumeId, generation } = found.copy
    const home = byRetirement.findIndex(
      ({ copy }) => formerHomes.has(copy.id) && copy.volumeId === volumeId && copy.generation >= generation,
    )
    return { found, rank: !formerHomes.has(id) && home > position ? home + 0.5 : position }
  })
  return ranked.sort((a, b) => a.rank - b.rank).map(({ found }) => found)
}

const isDown = (node: Node): boolean => node.status?.state === NodeState.NODE_DOWN

/** The active copies with files of the volume that have or had a home, on nodes that are up. */
const activeCopies = (volumes: readonly ClusterVolume[], name: string): ClusterVolume['copies'] =>
  volumes
    .flatMap(({ copies }) => copies)
    .filter(({ node, copy }) => copy.state === CopyState.COPY_ACTIVE && copy.id !== '' && !isDown(node))
    .filter(({ copy }) => copy.name === name || copy.members.includes(name))

/** The id of the one copy of a volume whose home the managers do not know, as in a new swarm; "" otherwise. */
function onlyCopyWithoutHome(volumes: readonly ClusterVolume[], name: string): string {
  const [only, ...others] = activeCopies(volumes, name)
  return only && others.length === 0 && !volumes.find((v) => v.name === name)?.volume?.home ? only.copy.id : ''
}

function holderOf(volumes: readonly ClusterVolume[], name: string, copyId: string): Node {
  const node = copyId
    ? [...retiredCopies(volumes, name), ...activeCopies(volumes, name)].find(({ copy }) => copy.id === copyId)?.node
    : homeOf(volumes, name)
  if (!node) throw notFound('noSuchCopy', `volume ${name} has no retired copy ${copyId}`)
  const host = hostnameOf(node)
  if (isDown(node)) throw unavailable('nodeDown', `that copy of volume ${name} is on ${host}, which is down`)
  return node
}

function homeOf(volumes: readonly ClusterVolume[], name: string): Node {
  const found = volumes.find((v) => v.name === name)
  if (!found) throw notFound('volumeNotFound', `no node has a volume named ${name}: see \`shoal volume ls --cluster\``)
  const home = volumes.flatMap(({ copies }) => copies).find(({ node }) => node.id === found.volume?.home)
  if (home) return home.node
  throw notFound(
    'volumeWithoutHome',
    `volume ${name} has no home: use --retired for a retired copy, or \`shoal cp\` with a container that mounts it`,
  )
}

/** Returns the files of a volume in one of its restore points; null without an id. */
function pointTree({ engine }: ApiModules, name: string, id: string): Tree | null {
  if (id === '') return null
  const { copies } = engine.volumes
  const group = copies.get(name) ? undefined : copies.groups.member(name)?.group
  return {
    description: `restore point ${shortPointId(id)} of volume ${name}`,
    hold: (read) => copies.points.read({ name: group ?? name, id, member: group ? name : '' }, read),
  }
}

function treeOf({ engine: { volumes }, volumeHomes }: ApiModules, name: string, id: string): Tree {
  const active = [...volumes.copies.active()].find(({ cluster }) => cluster?.copyId === id)
  if (active)
    return {
      description: `the copy ${id} of volume ${name}`,
      hold: (read) => volumes.copies.readActive({ name: active.name, member: active.name === name ? '' : name }, read),
    }
  if (id !== '') {
    const copy = [...volumes.copies.inactive()].find((c) => c.id === id)
    const member = copy?.record.name === name ? '' : name
    return {
      description: `the retired copy ${id} of volume ${name}`,
      hold: (read) => volumes.copies.retired.read({ id, member }, read),
    }
  }
  // The node's other volumes are not the managers'.
  if (!volumeHomes?.hasHome(name)) throw notFound('volumeWithoutHome', `volume ${name} has no home on this node`)
  return {
    description: `volume ${name}`,
    async hold(read) {
      const user = `volume cp ${newHexId()}`
      return volumes.copies.operations.run({ user }, async (signal) => {
        const root = await volumes.mount(name, user)
        return read(root, signal).finally(() => volumes.unmount(name, user))
      })
    },
  }
}
