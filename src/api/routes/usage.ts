import type { FastifyInstance } from 'fastify'
import type { UsageSample } from '#proto'
import type { ApiModules } from '../contract.js'
import { timeJson } from '../convert/proto.js'
import { parseTimestamp, type Query, text } from '../query.js'

/** What the tasks of a service or node have used, or the traffic of a domain (docs/api.md). */
export function registerUsage(app: FastifyInstance, m: ApiModules): void {
  app.get('/shoal/usage', async (request) => {
    const q = request.query as Query
    const [since, domain] = [text(q, 'since'), text(q, 'domain')]
    const sinceMs = since === '' ? null : parseTimestamp(since, m.clock.now(), 'since')
    const history = await m.cluster
      .features()
      .usage.history({ service: text(q, 'service'), node: text(q, 'node'), domain, sinceMs })
    return {
      IntervalSeconds: history.intervalSeconds,
      Samples: history.samples.map((s) => ({ Time: timeJson(s.time!), ...(domain ? trafficJson(s) : usageJson(s)) })),
    }
  })
}

const rounded = (value: number): number => Math.round(value * 10_000) / 10_000

const usageJson = (s: UsageSample): object => ({
  CPUs: rounded(s.cpus),
  MemoryBytes: Math.round(s.memoryBytes),
  ReceivedBytesPerSecond: Math.round(s.receivedBytesPerSecond),
  SentBytesPerSecond: Math.round(s.sentBytesPerSecond),
  ...(s.diskUsedPercent !== null && { DiskUsedPercent: rounded(s.diskUsedPercent) }),
})

const trafficJson = (s: UsageSample): object => ({
  RequestsPerSecond: rounded(s.requestsPerSecond),
  ErrorsPerSecond: rounded(s.errorsPerSecond),
  ...(s.latencyMs !== null && { LatencyMs: rounded(s.latencyMs) }),
})
