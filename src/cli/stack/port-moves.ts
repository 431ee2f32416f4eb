import type { Service, ServiceSpec, ServiceStep } from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'
import type { Progress } from '../compose/progress.js'
import type { Undo } from './rollback.js'
import type { StackWatcher } from './watch.js'

/** A published port in the Engine API. */
interface Port {
  readonly Protocol?: string
  readonly PublishedPort?: number
  readonly PublishMode?: string
}

/** What a deploy needs to move ports. */
export interface PortMovesDeps {
  readonly api: Pick<Api, 'get' | 'post'>
  readonly watch: Pick<StackWatcher, 'until'>
  readonly progress: Pick<Progress, 'report'>
  readonly undos: Undo[]
}

const portsOf = (spec: ServiceSpec | undefined): readonly Port[] =>
  (spec?.EndpointSpec as { Ports?: readonly Port[] } | undefined)?.Ports ?? []

const keyOf = (p: Port): string => `${p.PublishedPort}/${p.Protocol || 'tcp'}`

const publishes = (spec: ServiceSpec, port: Port): boolean =>
  Boolean(port.PublishedPort) && portsOf(spec).some((p) => keyOf(p) === keyOf(port))

/**
 * Moves published ports between the services of one deploy. Managers refuse a port that another service has, so no order
 * of updates can swap two ports. Instead, a service that loses a port is first updated to its current spec without that
 * port. That is also what it returns to if its own update is rolled back, when the port is no longer available.
 */
export class PortMoves {
  /** The services after that first update, by their key in the stack file. */
  readonly #released = new Map<string, Promise<Service>>()

  constructor(
    private readonly deps: PortMovesDeps,
    private readonly steps: readonly ServiceStep[],
  ) {}

  /**
   * To be called right before a step is performed, so that a port stays with its service while the new owner waits for
   * its dependencies. Resolves with the step to perform, once the ports that it takes or loses are released.
   */
  async prepare(step: ServiceStep): Promise<ServiceStep> {
    const owners = this.steps.filter((s) => this.#lostPorts(s).some((p) => s === step || publishes(step.spec, p)))
    const released = await Promise.all(owners.map((s) => this.#releaseOnce(s)))
    return owners.includes(step) ? { ...step, old: released[owners.indexOf(step)]! } : step
  }

  /** The ports that a service has now, and that only other services have after the deploy. */
  #lostPorts(step: ServiceStep): Port[] {
    return portsOf(step.old?.Spec).filter(
      (p) => !publishes(step.spec, p) && this.steps.some((s) => s.do !== 'keep' && publishes(s.spec, p)),
    )
  }

  #releaseOnce(step: ServiceStep): Promise<Service> {
    const released = this.#released.get(step.service) ?? this.#release(step.old!, this.#lostPorts(step))
    this.#released.set(step.service, released)
    return released
  }

  async #release({ ID, Spec, Version }: Service, lost: readonly Port[]): Promise<Service> {
    const { api, watch, progress, undos } = this.deps
    const what = `Service ${Spec.Name}`
    const names = lost.map(keyOf).join(', ')
    const Ports = portsOf(Spec).filter((p) => !lost.includes(p))
    progress.report(what, `Releasing port ${names}`)
    try {
      await api.post(`/services/${ID}/update`, {
        query: { version: Version.Index, registryAuthFrom: 'spec' },
        body: { ...Spec, EndpointSpec: { ...(Spec.EndpointSpec as object), Ports } },
      })
    } catch (e) {
      throw new Exit(1, `service ${Spec.Name}: failed to release port ${names}: ${(e as Error).message}`)
    }
    undos.push({ what, spec: Spec, id: ID })
    // Global tasks cannot move to another node. Two rolling updates could each wait for a host port that the other
    // service's old task still has.
    if (Spec.Mode.Global && lost.some((p) => p.PublishMode === 'host'))
      await watch.until(Spec.Name, { isNew: true, isMet: ({ is }) => is === 'running' }).catch(() => {}) // the new spec may fix it
    return api.get<Service>(`/services/${ID}`)
  }
}
