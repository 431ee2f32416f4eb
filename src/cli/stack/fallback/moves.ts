import type { Service, ServiceSpec, ServiceStep } from '../../../compose/stack/index.js'
import type { Api } from '../../api.js'
import { Exit } from '../../command.js'
import type { Progress } from '../../compose/progress.js'
import {
  conflictsWith,
  type DomainClaim,
  domainClaims,
  isSameClaim,
  withClaims,
  withoutClaims,
} from '../domain-claims.js'
import type { Undo } from './rollback.js'
import { updateService } from './update-service.js'
import type { StackWatcher } from './watch.js'

/** A published port in the Engine API. */
type Port = {
  readonly Protocol?: string
  readonly PublishedPort?: number
  readonly PublishMode?: string
}

/** What a deploy needs to move ports and domains. */
export interface MovesModules {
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

const namesOf = (ports: readonly Port[], domains: readonly DomainClaim[]): string =>
  [...ports.map((p) => `port ${keyOf(p)}`), ...domains.map((d) => `domain ${d.name}${d.path ?? ''}`)].join(', ')

/**
 * Moves published ports and domains between the services of one deploy. Managers refuse one that another service has, so
 * no order of updates can swap two. Instead, a service that loses one is first updated to its current spec without it. That
 * is also what it returns to if its own update is rolled back, when the port or domain is no longer available.
 */
export class Moves {
  /** The services after that first update, by their key in the stack file. */
  readonly #released = new Map<string, Promise<Service>>()

  constructor(
    private readonly modules: MovesModules,
    private readonly steps: readonly ServiceStep[],
  ) {}

  /**
   * To be called right before a step is performed, so that a port stays with its service while the new owner waits for
   * its dependencies. Resolves with the step to perform, once what it takes or loses is released.
   */
  async prepare(step: ServiceStep): Promise<ServiceStep> {
    const owners = this.steps.filter(
      (s) =>
        this.#lostPorts(s).some((p) => s === step || publishes(step.spec, p)) ||
        this.#lostDomains(s).some((claim) => s === step || conflictsWith(step.spec, claim)),
    )
    const released = await Promise.all(owners.map((s) => this.#releaseOnce(s)))
    return owners.includes(step) ? { ...step, old: released[owners.indexOf(step)]! } : step
  }

  /**
   * Restores the ports and domains that were released for steps that were then refused or skipped. Call it when no step
   * is left to perform. Resolves with a warning for each service that had released some.
   */
  async restore(failed: readonly ServiceStep[]): Promise<string[]> {
    const warnings: string[] = []
    for (const step of this.steps) {
      const ports = this.#lostPorts(step).filter((p) => failed.some((s) => publishes(s.spec, p)))
      const domains = this.#lostDomains(step).filter((d) => failed.some((s) => s !== step && conflictsWith(s.spec, d)))
      const names = namesOf(ports, domains)
      const released = await this.#released.get(step.service)?.catch(() => null)
      if (names === '' || !released) continue
      try {
        await this.#addAgain(step.old!, ports, domains)
        warnings.push(`${step.spec.Name} keeps ${names}, since the new service was not deployed`)
      } catch (e) {
        warnings.push(`no service has ${names} now: failed to restore ${step.spec.Name}: ${(e as Error).message}`)
      }
    }
    return warnings
  }

  /** The service may have its new spec by now. The rest of that stays. */
  async #addAgain(old: Service, ports: readonly Port[], domains: readonly DomainClaim[]): Promise<void> {
    const { api } = this.modules
    const { Spec, Version } = await api.get<Service>(`/services/${old.ID}`)
    const EndpointSpec = { ...(Spec.EndpointSpec as object), Ports: [...portsOf(Spec), ...ports] }
    await api.post(`/services/${old.ID}/update`, {
      query: { version: Version.Index, registryAuthFrom: 'spec' },
      body: { ...withClaims(Spec, old.Spec, domains), EndpointSpec },
    })
  }

  /** The ports that a service has now, and that only other services have after the deploy. */
  #lostPorts(step: ServiceStep): Port[] {
    return portsOf(step.old?.Spec).filter(
      (p) => !publishes(step.spec, p) && this.steps.some((s) => s.do !== 'keep' && publishes(s.spec, p)),
    )
  }

  /** The same for its routes and redirects. */
  #lostDomains(step: ServiceStep): DomainClaim[] {
    const kept = domainClaims(step.spec)
    return domainClaims(step.old?.Spec).filter(
      (claim) =>
        !kept.some((other) => isSameClaim(claim, other)) &&
        this.steps.some((s) => s !== step && s.do !== 'keep' && conflictsWith(s.spec, claim)),
    )
  }

  #releaseOnce(step: ServiceStep): Promise<Service> {
    return this.#released.getOrInsertComputed(step.service, () => this.#release(step))
  }

  async #release(step: ServiceStep): Promise<Service> {
    const { ID, Spec } = step.old!
    const lost = this.#lostPorts(step)
    const domains = this.#lostDomains(step)
    const { api, watch, progress, undos } = this.modules
    const what = `Service ${Spec.Name}`
    const names = namesOf(lost, domains)
    const Ports = portsOf(Spec).filter((p) => !lost.includes(p))
    progress.report(what, `Releasing ${names}`)
    try {
      const spec = { ...withoutClaims(Spec, domains), EndpointSpec: { ...(Spec.EndpointSpec as object), Ports } }
      await updateService(api, { old: step.old!, spec })
    } catch (e) {
      throw new Exit(1, `service ${Spec.Name}: failed to release ${names}: ${(e as Error).message}`)
    }
    undos.push({ what, spec: Spec, id: ID })
    // Global tasks cannot move to another node. Two rolling updates could each wait for a host port that the other
    // service's old task still has.
    if (Spec.Mode.Global && lost.some((p) => p.PublishMode === 'host'))
      await watch.until(Spec.Name, { isNew: true, isMet: ({ is }) => is === 'running' }).catch(() => {}) // the new spec may fix it
    return api.get<Service>(`/services/${ID}`)
  }
}
