// A project whose releases can fail after they have started, with visitors and a gateway that counts their responses.
import { FailingRoute, GatewayStatus, ResponseCounts, type TaskResponses } from '#proto'
import { isReady } from '../../../../../src/manager/objects/index.js'
import type { Behaviour, Container } from '../../model/container.js'
import { WEBHOOK_URL } from '../../model/receiver.js'
import { Checkout } from '../../operator/checkout.js'
import type { Simulation } from '../../simulation.js'

const BASE = 'registry.example.com/python:3'
const NGINX = 'registry.example.com/nginx:1'
export const DOMAIN = 'shop.internal'
/** How often the gateway reads its counters, in ms, and how many requests it has had by then. */
const READING_MS = 5000
const REQUESTS = 25

export interface ShopOptions {
  /** Whether an unchanged nginx, `web`, has the domain, and passes its requests to `app`. Otherwise `app` has it. */
  readonly hasProxy?: boolean
  readonly hasWorker?: boolean
  /** Whether the job `migrate` has the code too, and runs before `app`. */
  readonly hasJob?: boolean
  /** More keys of `app`, and more flags for `shoal protect`. */
  readonly app?: object
  readonly flags?: string
}

export interface Result {
  readonly status: number | null
  readonly output: string
}

/** The code of a release is a name in /app/code. With "errors" in it, one request in five fails. */
export class Shop extends Checkout {
  /** Overrides what the containers of a service do. */
  behave: (service: string, code: string) => Behaviour | undefined = () => undefined
  /** Whether one request in five fails with any release. */
  hasErrors = false
  readonly #readings: (Omit<TaskResponses, 'ageMs'> & { readonly timeMs: number })[] = []

  static async deploy(cluster: Simulation, options: ShopOptions = {}): Promise<Shop> {
    const shop = new Shop(cluster, options)
    await shop.succeed('gateway enable')
    await shop.succeed(`alert add ops --webhook ${WEBHOOK_URL}`)
    const domain = `${options.hasProxy ? 'web' : 'app'}=${DOMAIN}:80`
    await shop.succeed(`protect --size 256M --domain ${domain}${options.flags ?? ''}`)
    await shop.succeed('deploy')
    await cluster.clock.sleep(30_000)
    return shop
  }

  private constructor(
    private readonly cluster: Simulation,
    private readonly options: ShopOptions,
  ) {
    const code = { build: 'app', restart: 'always', environment: ['V'] }
    const services = {
      app: {
        ...code,
        volumes: ['uploads:/uploads'],
        ...(options.hasJob && { depends_on: { migrate: { condition: 'service_completed_successfully' } } }),
        ...options.app,
      },
      ...(options.hasJob && { migrate: { ...code, restart: 'no' } }),
      ...(options.hasProxy && { web: { image: NGINX, restart: 'always', depends_on: ['app'] } }),
      ...(options.hasWorker && { worker: code }),
    }
    super(cluster, 'shop', {
      'compose.yaml': JSON.stringify({ name: 'shop', services, volumes: { uploads: {} } }),
      '.env': 'V=1',
      'app/Dockerfile': `FROM ${BASE}\nCOPY . /app`,
      'app/code': 'first',
      'app/migrations/1.sql': 'create',
    })
    for (const image of [BASE, NGINX]) cluster.registry.publish(image)
    cluster.programs.push((container) => {
      const service = container.service.split('_').at(-1)!
      if (service === 'migrate') return { listenMs: Infinity, runMs: 1000, exitCode: 0 }
      return this.behave(service, codeOf(container)) ?? { listenMs: service === 'worker' ? Infinity : 0 }
    })
    cluster.clock.every(READING_MS, () => this.#visit())
    for (const host of cluster.hosts)
      host.takeResponses = () =>
        this.#readings.splice(0).map(({ timeMs, ...counts }) => ({ ...counts, ageMs: cluster.time.now - timeMs }))
  }

  /** The code that `app` runs. */
  get code(): string {
    return this.cluster.containers('shop_app').map(codeOf).join()
  }

  async release(code: string, flags = ''): Promise<Result> {
    this.write({ 'app/code': code })
    const { status, stdout, stderr } = await this.run(`deploy${flags}`)
    return { status, output: stdout + stderr }
  }

  async status(): Promise<string> {
    return (await this.run('stack status shop')).stdout
  }

  /** Returns the alerts of one kind that have begun. */
  alerts(kind: string): Simulation['receiver']['notifications'] {
    return this.cluster.receiver.notifications.filter((alert) => alert.kind === kind && alert.status === 'firing')
  }

  /** Has the first host's gateway report that the domain fails. */
  reportFailure(failure: Partial<FailingRoute>): void {
    const host = this.cluster.hosts[0]!
    const { gateway } = this.cluster.view().get('node', host.nodeId)!.description!
    const failingRoutes = [FailingRoute.create({ domain: DOMAIN, ...failure })]
    host.describe({ gateway: GatewayStatus.create({ ...gateway, failingRoutes }) })
  }

  #visit(): void {
    const ready = (service: string): Container | undefined =>
      this.cluster.containers(service).findLast(({ id }) => {
        const task = this.cluster.view().get('task', id)
        return task !== null && isReady(task)
      })
    const app = ready('shop_app')
    const front = this.options.hasProxy ? ready('shop_web') : app
    if (!front) return
    const errors = !app ? REQUESTS : this.hasErrors || codeOf(app).includes('errors') ? REQUESTS / 5 : 0
    const counts = ResponseCounts.create({ errors, successes: REQUESTS - errors })
    this.#readings.push({ taskId: front.id, counts, timeMs: this.cluster.time.now })
  }
}

const codeOf = ({ files }: Container): string => files.read('/app/code') ?? ''
