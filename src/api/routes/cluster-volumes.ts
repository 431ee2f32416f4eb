import type { FastifyInstance, FastifyReply } from 'fastify'
import {
  CopyState,
  FailoverVolumeRequest,
  MovePhase,
  MoveVolumeRequest,
  NodeState,
  ReleaseOutcome,
  type VolumeCopy,
  type VolumeFailover,
  VolumeMove,
  type VolumeProtection,
  VolumeRequest,
} from '#proto'
import type {
  ClusterVolumeJson,
  ClusterVolumeListJson,
  MoveJson,
  VolumeCopyJson,
} from '../../common/api/cluster-volume.js'
import { type FailoverJson, invalid, notFound, rfc3339, type StandbyJson, unavailable } from '../../common/index.js'
import { requestJsonLines } from '../../common/json-lines-request.js'
import { retirementMs } from '../../common/rules/retired-copy.js'
import {
  type ClusterVolume,
  type FeatureApis,
  failoverLoss,
  listVolumes,
  losslessObstacle,
  type NodeProxy,
  ownCopyFilter,
  protectionContext,
  protectionOf,
} from '../../manager/index.js'
import { reportChanged } from '../audit/report.js'
import type { ApiModules } from '../contract.js'
import { releaseChoiceFrom } from '../convert/release-choice.js'
import { sizeJson } from '../convert/volume.js'
import { formerCopyJson, protectionJson } from '../convert/volume-protection.js'
import { adoptReserved } from '../copy-reservations.js'
import { pruneRetiredCopies } from '../prune-retired.js'
import { bool, list, type Query, text } from '../query.js'
import type { NodeCopiesJson } from './volume-copies.js'

type P = { Params: { name: string } }
type Listed = ClusterVolume & { readonly protection: VolumeProtection | null; readonly losslessError?: string | null }

/** How long a node may take to measure its volumes, and to remove some, in ms. */
const MEASURE_TIMEOUT_MS = 20_000
const REMOVE_TIMEOUT_MS = 600_000
/** How long a removal waits for the home's next report, and how often it looks, in ms. */
const REPORT_TIMEOUT_MS = 2000
const REPORT_POLL_MS = 100
/** The same for the age of a standby, which every listing asks for. */
const AGE_TIMEOUT_MS = 3000
const COPY_STATES = {
  [CopyState.COPY_ACTIVE]: 'active',
  [CopyState.COPY_STAGED]: 'staged',
  [CopyState.COPY_RETIRED]: 'retired',
  [CopyState.COPY_STANDBY]: 'standby',
} as const

/** Registers Shoal's own routes for the volumes of all nodes (docs/api.md). */
export function registerClusterVolumes(app: FastifyInstance, m: ApiModules): void {
  const proxy = (): NodeProxy => {
    // If this node is not a manager, this throws the explanation.
    m.cluster.control()
    const found = m.cluster.nodeProxy()
    if (found === null) throw unavailable('starting', 'this manager is starting; try again')
    return found
  }
  const volumes = (): FeatureApis['volumes'] => m.cluster.features().volumes
  const hostname = (id: string): string =>
    proxy()
      .nodes()
      .find((n) => n.nodeId === id)?.hostname ?? id
  const ask = async <T>(
    nodeId: string,
    method: 'GET' | 'POST',
    path: string,
    timeoutMs: number,
    onSent?: () => void,
  ): Promise<T> => {
    const signal = AbortSignal.timeout(timeoutMs)
    const connection = await proxy().connect(nodeId, signal)
    onSent?.()
    for await (const answer of requestJsonLines(connection, method, `/shoal/node/volume-copies${path}`, signal))
      return answer as T
    throw unavailable('nodeSilent', `node ${hostname(nodeId)} did not answer`)
  }
  const listAll = async (): Promise<Listed[]> => {
    const context = protectionContext(await volumes().read())
    return listVolumes(context.view).map((v) => ({
      ...v,
      protection: v.volume && protectionOf(context, v.volume),
      losslessError: v.volume && losslessObstacle(context.view, v.volume),
    }))
  }
  const find = async (name: string): Promise<Listed> => {
    const found = (await listAll()).find((v) => v.name === name)
    if (!found)
      throw notFound('volumeNotFound', `no node has a volume named ${name}: see \`shoal volume ls --cluster\``)
    return found
  }
  /**
   * Converts volumes to JSON. Sizes, progress and ages are not stored but asked of the nodes, so a node that does not
   * answer has none.
   */
  const toJson = async (volumes: readonly Listed[], q: Query, only = ''): Promise<ClusterVolumeJson[]> => {
    const size = bool(q, 'size')
    const targets = volumes.flatMap((v) => v.volume?.move?.target ?? [])
    const holders = size ? volumes.flatMap((v) => [...v.groupCopies, ...v.copies].map((c) => c.node.id)) : []
    const standbys = volumes.flatMap((v) => v.volume?.standby?.nodeId ?? [])
    const timeoutMs = (id: string): number =>
      [...targets, ...holders].includes(id) ? MEASURE_TIMEOUT_MS : AGE_TIMEOUT_MS
    const asked = proxy()
      .nodes()
      .filter((n) => n.isReady && [...targets, ...holders, ...standbys].includes(n.nodeId))
    const path = `?${new URLSearchParams({ size: String(size), name: only, ...(bool(q, 'lastWrite') && { lastWrite: 'true' }) })}`
    const answers = await Promise.all(
      asked.map(
        async ({ nodeId }) =>
          [nodeId, await ask<NodeCopiesJson>(nodeId, 'GET', path, timeoutMs(nodeId)).catch(() => null)] as const,
      ),
    )
    return volumes.map((v) => clusterVolumeJson(v, new Map(answers), hostname))
  }

  app.get('/shoal/volumes', async (request): Promise<ClusterVolumeListJson> => {
    // A group is listed as its members.
    const rows = (await listAll()).filter(({ name, group }) => group?.name !== name || group.members.length === 0)
    return { Volumes: await toJson(rows, request.query as Query) }
  })

  app.get<P>('/shoal/volumes/:name', async (request) => {
    const found = await find(request.params.name)
    const [only, other] = new Set([...found.groupCopies, ...found.copies].map(({ copy }) => copy.name))
    return (await toJson([found], request.query as Query, other ? '' : (only ?? found.name)))[0]
  })

  app.post<P>('/shoal/volumes/:name/move', async (request): Promise<MoveJson> => {
    const q = request.query as Query
    const dryRun = bool(q, 'dryRun')
    const moved = await volumes().move(
      MoveVolumeRequest.create({ name: request.params.name, nodeId: text(q, 'node'), force: bool(q, 'force'), dryRun }),
    )
    reportChanged(request, 'volume', moved.names)
    const target = dryRun
      ? await ask<NodeCopiesJson>(moved.targetId, 'GET', '', MEASURE_TIMEOUT_MS).catch((caught: unknown) => {
          // The move would wait for a node that is away for its reboot or upgrade.
          if (moved.waitingFor === '') throw caught
          return null
        })
      : null
    return {
      ID: moved.id,
      Volumes: moved.names,
      ToStandby: moved.isToStandby,
      WaitingFor: moved.waitingFor,
      Conversion: moved.conversion,
      Source: { NodeID: moved.sourceId, Hostname: hostname(moved.sourceId) },
      Target: {
        NodeID: moved.targetId,
        Hostname: hostname(moved.targetId),
        ...(target && { FreeBytes: target.FreeBytes }),
      },
    }
  })

  app.post<P>('/shoal/volumes/:name/failover', async (request) => {
    const { name } = request.params
    await volumes().failover(FailoverVolumeRequest.create({ name, dryRun: true }))
    const { volume, replicas } = await find(name)
    const { nodeId = '', copyId = '' } = volume?.standby ?? {}
    // A standby that does not answer must not become the home.
    const { Standbys } = await ask<NodeCopiesJson>(nodeId, 'GET', '', MEASURE_TIMEOUT_MS)
    const ageMs = Standbys?.find(({ ID }) => ID === copyId)?.AgeMs ?? null
    if (!bool(request.query as Query, 'dryRun'))
      await volumes().failover(FailoverVolumeRequest.create({ name, copyId, ageMs }))
    return {
      Replicas: replicas.map(({ service, slot }) => ({ Service: service, Slot: slot })),
      AgeSeconds: ageMs === null ? null : ageMs / 1000,
    }
  })

  for (const [path, command] of [
    ['cancel-move', 'cancelMove'],
    ['abandon', 'abandon'],
  ] as const)
    app.post<P>(`/shoal/volumes/:name/${path}`, async (request, reply) => {
      await volumes()[command](VolumeRequest.create({ name: request.params.name }))
      return reply.code(204).send()
    })

  const adoptCopy = async (adopt: VolumeRequest): Promise<ReleaseOutcome> => {
    const node = proxy()
      .nodes()
      .find((n) => n.isReady && (n.nodeId.startsWith(adopt.nodeId) || n.hostname === adopt.nodeId))
    // The free space in a node's description may be out of date. One that does not answer waits for space by itself.
    const space =
      adopt.retired && node
        ? await ask<NodeCopiesJson>(node.nodeId, 'GET', '', MEASURE_TIMEOUT_MS).catch(() => null)
        : null
    const request = { ...adopt, freeBytes: space?.FreeBytes ?? null, releasedBytes: space?.ReleasedBytes ?? {} }
    if (!space) return volumes().adopt(request)
    let outcome = ReleaseOutcome.create()
    await adoptReserved(adopt.name, node!.nodeId, {
      clock: m.clock,
      list: () => volumes().list(),
      async adopt() {
        outcome = await volumes().adopt(request)
      },
      async reserve(id) {
        const path = `/reserve?${new URLSearchParams({ name: adopt.name, ...(id !== undefined && { id }) })}`
        const answer = await ask<{ IDs: string[] }>(node!.nodeId, 'POST', path, MEASURE_TIMEOUT_MS).catch(() => null)
        return answer?.IDs ?? null
      },
    })
    return outcome
  }

  /** An adoption has a response body only if there is something to say about the release of its data. */
  const sendOutcome = (reply: FastifyReply, { warnings, deployedStack }: ReleaseOutcome): FastifyReply =>
    warnings.length > 0 || deployedStack
      ? reply.send({ Warnings: warnings, DeployedStack: deployedStack || undefined })
      : reply.code(204).send()

  app.post<P>('/shoal/volumes/:name/adopt', async (request, reply) => {
    const [{ name }, q, choice] = [request.params, request.query as Query, releaseChoiceFrom(request)]
    const wanted = VolumeRequest.create({ name, nodeId: text(q, 'node'), retired: bool(q, 'retired'), choice })
    return sendOutcome(reply, await adoptCopy(wanted))
  })

  app.post<P>('/shoal/volumes/:name/adopt-copy', async (request, reply) => {
    const [{ name }, q, choice] = [request.params, request.query as Query, releaseChoiceFrom(request)]
    const copyId = text(q, 'copy')
    if (copyId === '') throw invalid('badCopyId', 'the parameter copy is missing: give the ID of a retired copy')
    const wanted = VolumeRequest.create({ name, nodeId: text(q, 'node'), retired: true, copyId, choice })
    return sendOutcome(reply, await adoptCopy(wanted))
  })

  // This route acts on this node's own copy, and works without the managers.
  app.post<P>('/shoal/volumes/:name/unfence', async (request, reply) => {
    await m.volumeHomes?.unfence(request.params.name)
    return reply.code(204).send()
  })

  /** Waits until the listing no longer has the node's copy. The removal has succeeded also if the node's report is late. */
  const waitForRemovalReport = async (name: string, nodeId: string): Promise<void> => {
    for (let waitedMs = 0; waitedMs < REPORT_TIMEOUT_MS; waitedMs += REPORT_POLL_MS) {
      const listed = (
        await volumes()
          .list()
          .catch(() => [])
      ).find((v) => v.name === name)
      const copies = listed ? [...listed.groupCopies, ...listed.copies] : []
      if (!copies.some(({ node, copy }) => node.id === nodeId && copy.state === CopyState.COPY_ACTIVE)) return
      await m.clock.sleep(REPORT_POLL_MS)
    }
  }

  app.delete<P>('/shoal/volumes/:name', async (request, reply) => {
    const isKnown = (await volumes().list()).some((v) => v.name === request.params.name)
    if (!isKnown && bool(request.query as Query, 'force')) return reply.code(204).send()
    const { name, volume, group, ...listed } = await find(request.params.name)
    const copies = [...listed.groupCopies, ...listed.copies]
    if (volume === null)
      throw notFound(
        'volumeWithoutHome',
        copies.length > 0 && copies.every(({ copy }) => copy.state === CopyState.COPY_RETIRED)
          ? `volume ${name} has only retired copies: remove them with \`shoal volume prune --retired\``
          : `volume ${name} has no home: run \`shoal volume rm ${name}\` on each node that has one`,
      )
    const home = copies.find(({ node, copy }) => node.id === volume.home && copy.state === CopyState.COPY_ACTIVE)?.node
    if (home?.status?.state === NodeState.NODE_DOWN)
      throw unavailable(
        'nodeDown',
        `volume ${name} is on ${volume.homeHostname}, which is down: bring it back, or ${removalRemedy({ name, volume, group })}`,
      )
    if (home) await ask(home.id, 'POST', `/remove?name=${encodeURIComponent(name)}`, REMOVE_TIMEOUT_MS)
    else await volumes().remove(VolumeRequest.create({ name }))
    // A standby goes with its volume, also one from an earlier swarm. A new volume of this name would wait for it.
    const isLast = (group?.members.length ?? 0) <= 1
    for (const { node, copy } of isLast ? copies : [])
      if (copy.isOrphaned && node.status?.state === NodeState.NODE_READY)
        await ask(node.id, 'POST', `/remove?id=${encodeURIComponent(copy.id)}`, REMOVE_TIMEOUT_MS)
    if (home) await waitForRemovalReport(name, home.id)
    return reply.code(204).send()
  })

  app.post('/shoal/volumes/prune-retired', (request) =>
    pruneRetiredCopies(list(request.query as Query, 'name'), {
      list: () => volumes().list(),
      isOwn: request.scope ? ownCopyFilter(request.scope.view(), request.scope.caller) : undefined,
      hostname,
      onRemoval: (name) => reportChanged(request, 'volume', [name]),
      remove: (nodeId, id, onSent) =>
        ask(nodeId, 'POST', `/remove?id=${encodeURIComponent(id)}`, REMOVE_TIMEOUT_MS, onSent),
    }),
  )
}

/**
 * Returns the remedy that lets a volume be removed while its home is down, without harm to the other members of its
 * group.
 */
export function removalRemedy({ name, volume, group }: Pick<ClusterVolume, 'name' | 'volume' | 'group'>): string {
  const others = group?.members.filter((member) => member !== name) ?? []
  if (!group || others.length === 0) return `run \`shoal volume abandon ${group?.name ?? name}\` first`
  const how = volume?.standby
    ? `\`shoal volume failover ${group.name}\` uses its standby, without the last writes`
    : 'see `shoal status`'
  return `first recover group ${group.name}, which also has the data of ${others.join(', ')}: ${how}`
}

function clusterVolumeJson(
  listed: Listed,
  answers: ReadonlyMap<string, NodeCopiesJson | null>,
  hostname: (id: string) => string,
): Required<ClusterVolumeJson> {
  const { name, labels, volume, group, services, status, moveBlocked, lastBackupMs, standby, protection } = listed
  const { losslessError } = listed
  const { queuedMove: queued, lastMove } = volume ?? {}
  const move = queued ? VolumeMove.create({ id: queued.id, target: queued.target, attempt: 1 }) : volume?.move
  const { nodeId = '', copyId } = volume?.standby ?? {}
  const ageMs = answers.get(nodeId)?.Standbys?.find(({ ID }) => ID === copyId)?.AgeMs
  const Standby: StandbyJson | null = standby && {
    NodeID: nodeId,
    Hostname: hostname(nodeId),
    State: standby.state,
    AgeSeconds: ageMs === undefined ? null : ageMs / 1000,
    Armed: volume!.isArmed,
    Error: standby.error,
    ...(typeof losslessError === 'string' && { Lossless: losslessError === '', LosslessError: losslessError }),
  }
  return {
    Name: name,
    Labels: labels,
    Status: status,
    Protection: protection && protectionJson(protection),
    Group: group?.name ?? null,
    Members: group?.members ?? [],
    Home: volume?.home ? { NodeID: volume.home, Hostname: volume.homeHostname } : null,
    Generation: volume?.generation ?? 0,
    Services: services,
    LastBackup: lastBackupMs === null ? null : rfc3339(lastBackupMs),
    Copies: [...listed.groupCopies, ...listed.copies].map(({ node, copy }) => ({
      NodeID: node.id,
      Hostname: hostname(node.id),
      State: COPY_STATES[copy.state],
      Generation: copy.generation,
      ...(copy.state === CopyState.COPY_RETIRED && { ID: copy.id, RetiredAt: retiredAt(copy.id) }),
      ...(copy.state === CopyState.COPY_ACTIVE && ![volume?.copyId, ''].includes(copy.id) && { ID: copy.id }),
      ...(copy.members.length > 0 && { Members: copy.members }),
      ...(copy.size && { FileSystem: sizeJson(copy.size) }),
      ...measured(answers.get(node.id), copy),
    })),
    FormerCopies: listed.formerCopies.map(formerCopyJson),
    Move: move
      ? {
          ID: move.id,
          Target: { NodeID: move.target, Hostname: hostname(move.target) },
          Phase: move.phase === MovePhase.MOVE_COPYING ? 'copying' : 'switching',
          Attempt: move.attempt,
          ...(moveBlocked && { Blocked: moveBlocked }),
          Progress: answers.get(move.target)?.Transfers.find((t) => t.Name === (group?.name ?? name)) ?? null,
        }
      : null,
    Standby,
    LastFailover: volume?.lastFailover ? failoverJson(volume.lastFailover) : null,
    LastMove: lastMove
      ? { ID: lastMove.id, Error: lastMove.error, EndedAt: rfc3339((lastMove.ended?.seconds ?? 0) * 1000) }
      : null,
  }
}

function measured(
  answer: NodeCopiesJson | null | undefined,
  { name, id }: VolumeCopy,
): Pick<VolumeCopyJson, 'Size' | 'LastWrite'> {
  const { Size = -1, LastWrite } = answer?.Copies.find((c) => c.Name === name && c.ID === id) ?? {}
  return { Size, ...(LastWrite && { LastWrite }) }
}

function retiredAt(id: string): string | null {
  const ms = retirementMs(id)
  return ms === null ? null : rfc3339(ms)
}

const failoverJson = (failover: VolumeFailover): FailoverJson => ({
  Time: rfc3339((failover.time?.seconds ?? 0) * 1000),
  From: failover.fromHostname,
  To: failover.toHostname,
  Automatic: failover.isAutomatic,
  ...failoverLoss(failover),
})
