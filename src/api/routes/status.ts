import type { FastifyInstance } from 'fastify'
import type { StatusJson } from '../../common/api/status.js'
import { rfc3339, stringifyJson } from '../../common/index.js'
import type { ClusterStatus, StatusSource } from '../../manager/index.js'
import { filterResponse, isServiceVisible } from '../access/index.js'
import type { ApiModules } from '../contract.js'
import { bool, type Query, text } from '../query.js'
import { clusterReport, hostReport } from '../status-report.js'
import { clientGone, startStream, writeChunk } from '../streams.js'

/** The longest wait between two reports of a watch, in ms. A host without a manager has no change notifications. */
const POLL_INTERVAL_MS = 1000

/** The status and problems of the cluster, once or as a stream (docs/api.md). */
export function registerStatus(app: FastifyInstance, m: ApiModules): void {
  let failure: { readonly state: string; readonly sinceMs: number } | null = null
  const since = (state: string): number => {
    if (failure?.state !== state) failure = { state, sinceMs: m.clock.now() }
    return failure.sinceMs
  }
  /** Null unless this node is a manager without an error of its own. */
  const source = (): StatusSource | null => {
    const { localNodeState, error } = m.cluster.state()
    if (localNodeState !== 'active' || error) return null
    failure = null
    return m.cluster.monitoring()?.status ?? null
  }
  const withTime = (report: Omit<StatusJson, 'Time'>): StatusJson => ({ Time: rfc3339(m.clock.now()), ...report })

  app.get('/shoal/status', async (request, reply) => {
    const q = request.query as Query
    const stack = text(q, 'stack')
    const status = await source()?.read()
    const reportOf = (all: ClusterStatus | undefined): Omit<StatusJson, 'Time'> => {
      if (!all) return filterResponse(request, hostReport(m, since))
      const services = all.services.filter(({ service }) => isServiceVisible(request, service))
      return filterResponse(request, clusterReport(m, { ...all, services }, stack))
    }
    let report = reportOf(status)
    if (!bool(q, 'watch')) return withTime(report)

    const gone = clientGone(request)
    const out = startStream(request, reply, 'application/json')
    try {
      for (let sent = ''; !gone.aborted;) {
        const json = stringifyJson(report)
        const isChanged = json !== sent
        sent = json
        // The listener is added before the write, so that a change during a slow write is not missed.
        const changed = nextEvaluation(m, source())
        if (isChanged && !(await writeChunk(out, `${stringifyJson(withTime(report))}\n`))) break
        await changed
        report = reportOf(source()?.current())
      }
    } catch (e) {
      // This node has become a worker.
      await writeChunk(out, `${stringifyJson({ Error: (e as Error).message })}\n`)
    }
    out.end()
    return reply
  })
}

function nextEvaluation({ clock }: ApiModules, source: StatusSource | null): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      timer.cancel()
      unsubscribe?.()
      resolve()
    }
    const timer = clock.after(POLL_INTERVAL_MS, done)
    const unsubscribe = source?.onEvaluated(done)
  })
}
