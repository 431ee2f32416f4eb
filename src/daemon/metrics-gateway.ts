import { Counter, Gauge, Histogram, type Registry } from 'prom-client'
import type { GatewaySupervisor, RouteStats } from '../worker/index.js'

export type GatewayStats = Pick<GatewaySupervisor, 'stats'> & Partial<Pick<GatewaySupervisor, 'onBarrierEnded'>>

/** Registers the metrics of this node's gateway. They are read from HAProxy at each scrape. */
export function registerGatewayMetrics(registry: Registry, gateway: GatewayStats): void {
  const registers = [registry]
  let reading: Promise<readonly RouteStats[]> | null = null
  // The metrics of one scrape share one request. A proxy that does not answer must not fail the other metrics.
  const read = (): Promise<readonly RouteStats[]> =>
    (reading ??= gateway
      .stats()
      .catch(() => [])
      .finally(() => {
        reading = null
      }))
  const counter = (name: string, help: string, label: string, values: (route: RouteStats) => Record<string, number>) =>
    new Counter({
      name,
      help,
      labelNames: ['domain', 'path', label],
      registers,
      async collect() {
        const routes = await read()
        this.reset()
        for (const route of routes)
          for (const [key, n] of Object.entries(values(route))) this.inc({ ...labelsOf(route), [label]: key }, n)
      },
    })
  const gauge = (name: string, help: string, value: (route: RouteStats) => number) =>
    new Gauge({
      name,
      help,
      labelNames: ['domain', 'path'],
      registers,
      async collect() {
        const routes = await read()
        this.reset()
        for (const route of routes) this.set(labelsOf(route), value(route))
      },
    })
  counter('shoal_gateway_requests_total', 'Requests of a route, by class of status', 'code', (r) => r.responses)
  counter('shoal_gateway_errors_total', 'Failed connects to tasks, and invalid or aborted responses', 'type', (r) => ({
    connect: r.connectErrors,
    response: r.responseErrors,
  }))
  gauge(
    'shoal_gateway_response_time_seconds',
    "Mean time until the response headers, of a route's last 1024 requests",
    (r) => r.responseMs / 1000,
  )
  gauge('shoal_gateway_ready_tasks', 'Tasks that get the requests of a route', (r) => r.readyServers)
  const waits = new Histogram({
    name: 'shoal_gateway_barrier_wait_seconds',
    help: "How long responses to writes have waited for a volume's standby, by how the wait has ended",
    labelNames: ['volume', 'result'],
    buckets: [0.05, 0.1, 0.2, 0.3, 0.5, 1, 2, 5],
    registers,
  })
  gateway.onBarrierEnded?.(({ name, result, waitedMs }) => waits.observe({ volume: name, result }, waitedMs / 1000))
}

const labelsOf = ({ domain, path }: RouteStats) => ({ domain, path: path || '/' })
