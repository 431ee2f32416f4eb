import type { CallOptions } from '../../../common/api/engine-client.js'
import { deployedSpec, type Service, type ServiceSpec, specChanges } from '../../../compose/stack/index.js'
import { type Api, ApiError } from '../../api.js'
import { Poller } from '../../polling.js'
import { stackFilter } from '../queries.js'

export type ServiceApi = Pick<Api, 'get' | 'post' | 'delete'>

/** Another command has changed a service of this deploy. That may be a newer deploy, which a rollback must not undo. */
export class Superseded extends Error {
  constructor(name: string) {
    super(`another command has changed service ${name} meanwhile`)
  }
}

/** A client that remembers how it has left each service, to tell the changes of a deploy from those of other commands. */
export class OwnChanges implements ServiceApi {
  /** By name: as the deploy has found the service, and after each write. Null where it did not exist. */
  readonly #states = new Map<string, (Service | null)[]>()
  readonly #names = new Map<string, string>()
  readonly #poller: Poller

  constructor(
    private readonly api: ServiceApi,
    private readonly stack: string,
  ) {
    this.#poller = new Poller(api, () => {})
  }

  /** Notes the state of a service that the deploy changes. */
  add(name: string, service: Service | null): void {
    this.#states.set(name, [...(this.#states.get(name) ?? []), service])
    if (service) this.#names.set(service.ID, name)
  }

  get: Api['get'] = (...args) => this.api.get(...args)

  async post<T>(path: string, options?: CallOptions): Promise<T> {
    if (!path.startsWith('/services/')) return this.api.post(path, options)
    const { Name } = options!.body as ServiceSpec
    if (!this.#states.has(Name)) return this.api.post(path, options)
    const response = await this.api.post<T>(path, options).catch((e: unknown) => this.#rethrow(Name, e))
    // The daemon adds defaults and ids, so what was sent cannot be compared.
    const written = await this.#poller.get<Service>(`/services/${Name}`).catch(() => null)
    if (written) this.add(Name, written)
    else this.#states.delete(Name)
    return response
  }

  async delete<T>(path: string): Promise<T> {
    const name = this.#names.get(path.replace('/services/', ''))
    const response = await this.api.delete<T>(path).catch((e: unknown) => this.#rethrow(name ?? '', e))
    if (name) this.add(name, null)
    return response
  }

  /** @throws Superseded */
  async checkAll(): Promise<void> {
    const services = await this.#poller.get<Service[]>('/services', { filters: stackFilter(this.stack) })
    const byName = new Map(services.map((s) => [s.Spec.Name, s]))
    for (const name of this.#states.keys()) this.#check(name, byName.get(name) ?? null)
  }

  /** Reads a service that is about to be written. @throws Superseded */
  async checked(path: string): Promise<Service> {
    const service = await this.api.get<Service>(path)
    this.#check(service.Spec.Name, service)
    return service
  }

  /** Scaling, restarts and the service's own rollback do not count. */
  #check(name: string, now: Service | null): void {
    const states = this.#states.get(name)
    if (!states) return
    const last = states.at(-1)
    if (last?.ID !== now?.ID) throw new Superseded(name)
    if (!last || !now) return
    const isRolledBack = now.UpdateStatus?.State?.startsWith('rollback_')
    const own = isRolledBack
      ? states.flatMap((s) => (s ? [deployedSpec(s), s.PreviousSpec] : []))
      : [deployedSpec(last)]
    if (!own.some((spec) => spec && specChanges(spec, { ...deployedSpec(now), Mode: spec.Mode }).length === 0))
      throw new Superseded(name)
  }

  /** A write without an answer may have happened, so the service's state is unknown. */
  #rethrow(name: string, e: unknown): never {
    if (e instanceof ApiError && (e.status === 0 || e.status === 503)) this.#states.delete(name)
    throw e
  }
}
