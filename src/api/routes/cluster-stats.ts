import type { FastifyInstance } from 'fastify'
import { ObjectKind } from '#proto'
import type { StatsFields, WithOtherFields } from '../../common/api/filtered-json.js'
import { isKind, notFound, ShoalError } from '../../common/index.js'
import { requestJsonLines } from '../../common/json-lines-request.js'
import type { StatsSample } from '../../engine/index.js'
import { filterResponse } from '../access/index.js'
import type { ApiModules } from '../contract.js'
import { cpuTimes, hostCpuUsage, hostMemoryUsage, taskUsage } from '../convert/resource-usage.js'
import { bool, list, type Query, text } from '../query.js'
import { clientGone, startStream, writeChunk } from '../streams.js'
import { isTaskContainer } from '../task-containers.js'

/** The time between two samples, in ms. */
const SAMPLE_MS = 1_000
/** How long to wait, in ms, before a node that was not reached is asked again. */
const RETRY_MS = 5_000

/**
 * Reports what the cluster's nodes and tasks use (docs/api.md). A manager asks each node for a stream of its own
 * samples, and passes all of them on as they come.
 */
export function registerClusterStats(app: FastifyInstance, m: ApiModules): void {
  const { containers } = m.engine

  app.get('/shoal/node/stats', async (request, reply) => {
    const isStream = bool(request.query as Query, 'stream', true)
    const gone = clientGone(request)
    const out = startStream(request, reply, 'application/json')
    let times = cpuTimes()
    let before = await sampleAll()
    do {
      await m.clock.sleep(SAMPLE_MS, gone).catch(() => {})
      if (gone.aborted) break
      const [now, nowTimes] = [await sampleAll(), cpuTimes()]
      const memory = await hostMemoryUsage(m.facts.memoryCgroup)
      const tasks = containers.list().flatMap((c) => {
        const [a, b] = [before.get(c.id), now.get(c.id)]
        return a && b ? [taskUsage(c, b, a, memory.MemoryTotal)] : []
      })
      const line = { Node: { ...hostCpuUsage(times, nowTimes), ...memory }, Tasks: tasks }
      if (!(await writeChunk(out, `${JSON.stringify(line)}\n`))) break
      before = now
      times = nowTimes
    } while (isStream)
    out.end()
    return reply
  })

  const sampleAll = async (): Promise<Map<string, StatsSample>> => {
    const samples = new Map<string, StatsSample>()
    await Promise.all(
      containers
        .list()
        .filter((c) => isTaskContainer(c) && c.state.pid > 0)
        .map(async (c) => {
          try {
            samples.set(c.id, await containers.stats(c.id))
          } catch (e) {
            // The container has ended since the list was made.
            if (!isKind(e, 'notFound') && !isKind(e, 'conflict')) throw e
          }
        }),
    )
    return samples
  }

  app.get('/shoal/stats', async (request, reply) => {
    const q = request.query as Query
    // If this node is not a manager, this throws the explanation.
    const control = m.cluster.control()
    const proxy = m.cluster.nodeProxy()!
    const wanted = text(q, 'service')
    const service = wanted
      ? (await control.get({ kind: ObjectKind.KIND_SERVICE, reference: wanted })).object!.service!.id
      : ''
    const named = list(q, 'node')
    const nodes = proxy
      .nodes(service || undefined)
      .filter((n) => named.length === 0 || named.some((x) => x === n.nodeId || x === n.hostname))
    for (const x of named)
      if (!nodes.some((n) => x === n.nodeId || x === n.hostname)) throw notFound('nodeNotFound', `node ${x} not found`)
    const isStream = bool(q, 'stream', true)
    const gone = clientGone(request)
    const out = startStream(request, reply, 'application/json')
    const follow = async ({ nodeId, hostname }: (typeof nodes)[number]): Promise<void> => {
      const send = (line: object): Promise<boolean> =>
        writeChunk(out, `${JSON.stringify(filterResponse(request, { NodeID: nodeId, Hostname: hostname, ...line }))}\n`)
      do {
        try {
          const connection = await proxy.connect(nodeId)
          for await (const line of requestJsonLines(connection, 'GET', `/shoal/node/stats?stream=${isStream}`, gone)) {
            const tasks = (line.Tasks as { ServiceID: string }[]).filter((t) => !service || t.ServiceID === service)
            if (!(await send({ ...line, Tasks: tasks } satisfies WithOtherFields<Required<StatsFields>>))) return
          }
        } catch (e) {
          if (!gone.aborted) await send({ Error: ShoalError.from(e).message })
        }
        if (isStream) await m.clock.sleep(RETRY_MS, gone).catch(() => {})
      } while (isStream && !gone.aborted)
    }
    await Promise.all(nodes.map(follow))
    out.end()
    return reply
  })
}
