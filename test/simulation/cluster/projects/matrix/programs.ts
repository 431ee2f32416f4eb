// The programs of the release matrix: a shop, whose release may have a defect, its worker, a database, and an nginx.
import { LISTEN_TIMEOUT_MS } from '../../../../../src/worker/gateway/options.js'
import { gatewayAddressOf } from '../../../../../src/worker/gateway/task-sockets.js'
import type { Behaviour, Container } from '../../model/container.js'
import { DataPath } from '../../model/data-path.js'
import { connect, type HttpRequest, type HttpResponse, HttpServers } from '../../model/http.js'
import type { Simulation } from '../../simulation.js'
import type { Kind } from './plan.js'

export const STACK = 'shop'
export const NGINX_IMAGE = 'registry.test/nginx:1'
export const DATABASE_IMAGE = 'registry.test/postgres:18'
/** The path that only the scheduler requests. It starts work, so Shoal must not request it in production. */
export const CRON_PATH = '/cron'

const START_MS = 3000
const SLOW_START_MS = 20_000
const STOP_MS = 100
const RESPONSE_MS = 5
/** The default of nginx's proxy_read_timeout. */
const NGINX_TIMEOUT_MS = 60_000
const KNOWN_REQUESTS = ['GET /', 'GET /products', 'GET /about', 'GET /cart', `GET ${CRON_PATH}`, 'POST /order']

export class Programs {
  /** How often anyone but the scheduler has requested `CRON_PATH` in production. */
  cronRequests = 0

  constructor(private readonly sim: Simulation) {
    for (const image of [NGINX_IMAGE, DATABASE_IMAGE]) sim.registry.publish(image, { files: { '/name': image } })
    sim.programs.push((container) => {
      const { task, service, files } = container
      const release = files.read('/app/release')
      const behaviour = release
        ? this.#shop(container, release)
        : service.endsWith('_db')
          ? { listenMs: 0 }
          : this.#nginx(container)
      const { listenMs = 0, isOnLoopback } = behaviour
      const hasHealthCheck = Boolean(task.spec?.container?.healthcheck)
      // Without a health check, a node waits for the listener only of a task with a domain.
      const listenerMs = gatewayAddressOf(task) ? Math.min(isOnLoopback ? Infinity : listenMs, LISTEN_TIMEOUT_MS) : 0
      const startMs = hasHealthCheck ? Math.min(listenMs, LISTEN_TIMEOUT_MS) : listenerMs
      return { ...behaviour, hasHealthCheck, startMs, stopMs: STOP_MS }
    })
  }

  /** @param release its number and its kind, such as "2 exits" */
  #shop(container: Container, release: string): Behaviour {
    const { sim } = this
    const [number, kind] = release.split(' ') as [string, Kind]
    if (kind === 'exits') sim.clock.after(START_MS, () => container.end(1))
    if (kind === 'exits' || container.service.endsWith('_worker')) return { listenMs: Infinity }
    if (kind === 'loopback') return { listenMs: START_MS, isOnLoopback: true }
    const server = sim.state(HttpServers).listen(container, async (request) => {
      if (request.path === CRON_PATH && request.client !== 'program' && container.service.startsWith(`${STACK}_`))
        this.cronRequests++
      if (kind === 'silent' || (kind === 'page-hangs' && request.path !== '/')) await new Promise(() => {})
      await sim.clock.sleep(RESPONSE_MS)
      return { status: statusOf(kind, request), body: number }
    })
    return { ...server, listenMs: kind === 'slow-good' ? SLOW_START_MS : START_MS }
  }

  /** It opens a connection to the virtual IP of `app` for each request, as with a plain proxy_pass. */
  #nginx(container: Container): Behaviour {
    const { sim } = this
    const { host, service } = container
    let turn = 0
    const server = sim.state(HttpServers).listen(container, async (request): Promise<HttpResponse> => {
      const tasks = sim.state(DataPath).backends(host, sim.service(service.replace(/web$/, 'app'))?.id ?? '')
      const upstream = connect(host, tasks[turn++ % tasks.length] ?? '')
      if (!upstream) return { status: 502 }
      const timeout = new AbortController()
      using _timer = sim.clock.after(NGINX_TIMEOUT_MS, () => timeout.abort())
      const response = sim.state(HttpServers).send(upstream, request, timeout.signal)
      return (await response.catch(() => ({ status: 504 }))) ?? { status: 502 }
    })
    return { ...server, listenMs: 0 }
  }
}

function statusOf(kind: Kind, { method, path }: HttpRequest): number {
  if (kind === 'all-500' || (kind === 'page-500' && path === '/cart') || (kind === 'post-500' && method === 'POST'))
    return 500
  if (kind === 'page-removed' && path === '/about') return 404
  return KNOWN_REQUESTS.includes(`${method} ${path}`) ? 200 : 404
}
