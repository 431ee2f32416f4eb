// Writes the services of a deployment's steps.
import {
  type Caller,
  type DeploymentStep,
  Halt,
  PublishMode,
  type Service,
  type ServiceSpec,
  StepAction,
  StepState,
} from '#proto'
import { incrementUint64, ShoalError } from '../../../common/index.js'
import type { PlannedSpecs } from '../../feature/index.js'
import { isGlobal } from '../../objects/index.js'
import type { Transaction } from '../../store/index.js'
import { type AuditedChange, changesOf } from './audit.js'
import type { StackWriter } from './contract.js'
import { isRolledBack, rolledBackStep } from './convergence.js'
import { isApplied, nameOf, serviceNamed } from './steps.js'
import { EndpointClaims, withClaims, withoutClaims } from './transfers.js'

export interface WriteContext {
  readonly writer: StackWriter
  readonly stack: string
  readonly caller: Caller | null
}

/**
 * Returns the transaction with fewer services in its lists. Lookups by id or name still find each, and writes go to `tx`.
 * `isListed` is asked at each read.
 */
function withServices(tx: Transaction, isListed: (service: Service) => boolean): Transaction {
  const lists: Pick<Transaction, 'list' | 'servicesPublishing' | 'servicesUsingVolumes'> = {
    list: (kind) => (kind === 'service' ? tx.list(kind).filter((s) => isListed(s as Service)) : tx.list(kind)),
    servicesPublishing: (...port) => tx.servicesPublishing(...port).filter(isListed),
    servicesUsingVolumes: (names) => tx.servicesUsingVolumes(names).filter(isListed),
  }
  // A transaction has private fields, so its other methods have to be called on the object itself.
  return new Proxy(tx, {
    get(_, key): unknown {
      const member: unknown = Reflect.get(Object.hasOwn(lists, key) ? lists : tx, key)
      return typeof member === 'function' ? member.bind(tx) : member
    },
  })
}

/**
 * Writes several services in one transaction. The checks of each do not see those that are still to be written, so only
 * the final state has to be free of conflicts. `all` are the steps of the deployment, whose specifications the checks get too.
 */
export class ServiceBatch {
  readonly #unwritten: Set<string>
  readonly #planned: PlannedSpecs
  readonly #tx: Transaction

  constructor(
    tx: Transaction,
    private readonly context: WriteContext,
    { all, written, isNewFile = false }: Record<'all' | 'written', readonly DeploymentStep[]> & { isNewFile?: boolean },
  ) {
    const isChange = (step: DeploymentStep): boolean => step.action !== StepAction.STEP_KEEP
    this.#unwritten = new Set(written.filter(isChange).map((step) => step.name))
    this.#planned = { specs: new Map(all.filter(isChange).map((step) => [step.name, step.spec])), isNewFile }
    this.#tx = withServices(tx, (service) => !this.#unwritten.has(nameOf(service.spec)))
  }

  /** Returns warnings. @throws the control API's refusal, with the step's name in the field `step` */
  write(step: DeploymentStep): readonly string[] {
    this.#unwritten.delete(step.name)
    try {
      const warnings = this.#write(step)
      if (step.isComplete) this.#markComplete(step)
      if (step.stops || step.starts) this.#stopOrStart(step)
      return warnings
    } catch (cause) {
      const { kind, code, message } = ShoalError.from(cause)
      throw new ShoalError(kind, code, message, { step: step.name }, { cause })
    }
  }

  #markComplete({ name }: DeploymentStep): void {
    const service = serviceNamed(this.#tx, this.context.stack, name)!
    this.#tx.update('service', { ...service, jobStatus: { ...service.jobStatus!, imported: true } })
  }

  /**
   * Stops a service for a deployment, or starts it again. A service that somebody has stopped meanwhile stays stopped.
   */
  #stopOrStart({ name, stops }: DeploymentStep): void {
    const service = serviceNamed(this.#tx, this.context.stack, name)
    if (!service || (service.halt?.all && !service.halt.untilDeploy)) return
    if (stops) this.#tx.update('service', { ...service, halt: Halt.create({ all: true, untilDeploy: true }) })
    else if (service.halt?.untilDeploy) this.#tx.update('service', { ...service, halt: null })
  }

  #write({ name, action, spec, isForced }: DeploymentStep): readonly string[] {
    const tx = this.#tx
    const { writer, stack, caller } = this.context
    const service = serviceNamed(tx, stack, name)
    if (action === StepAction.STEP_KEEP) {
      if (service && spec) writer.storeLogin(tx, service, spec, caller)
      return []
    }
    if (service && action === StepAction.STEP_UPDATE) {
      // The service may have been restarted since the deployment began.
      const forceUpdate = incrementUint64(service.spec!.task!.forceUpdate, Number(isForced))
      const next = { ...spec!, task: spec!.task && { ...spec!.task, forceUpdate } }
      return writer.updateService(tx, service, next, caller, this.#planned)
    }
    if (service) writer.removeService(tx, service, caller)
    return spec ? writer.createService(tx, spec, caller, this.#planned) : []
  }
}

/**
 * Applies the steps that are `ready`, out of `all`. A port or domain changes its service in the transaction that writes
 * the new one, whether the step of the old one comes before, with or after that. Returns what has changed.
 */
export function applySteps(
  tx: Transaction,
  context: WriteContext,
  { all, ready }: Record<'all' | 'ready', readonly DeploymentStep[]>,
): AuditedChange[] {
  const serviceOf = (step: DeploymentStep): Service | null => serviceNamed(tx, context.stack, step.name)
  const specOf = (step: DeploymentStep): ServiceSpec | null => serviceOf(step)?.spec ?? null
  const claimed = new EndpointClaims(all)
  // Global tasks cannot move, so two rolling updates could each wait for a host port that the other's old task has.
  const releasing = ready.filter(
    (step) =>
      step.state === StepState.STEP_PENDING &&
      step.action === StepAction.STEP_UPDATE &&
      isGlobal(serviceOf(step)!) &&
      claimed.takenFrom(step.previousSpec, step).some((claim) => claim.port?.publishMode === PublishMode.HOST),
  )
  const written = ready.filter((step) => !releasing.includes(step))
  const others = all.filter((step) => !ready.some(({ id }) => id === step.id))
  const now = new EndpointClaims(written)
  const later = new EndpointClaims([...releasing, ...others.filter((step) => !isApplied(step))])
  const holders = others.filter((step) => now.takenFrom(specOf(step), step).length > 0)
  const batch = new ServiceBatch(tx, context, { all, written: [...holders, ...ready] })

  const write = (step: DeploymentStep): unknown => {
    const old = specOf(step)
    const taken = now.takenFrom(old, step)
    const retained = later.takenFrom(old, step).filter((claim) => !taken.includes(claim))
    try {
      if (step.spec && retained.length > 0) return batch.write({ ...step, spec: withClaims(step.spec, old!, retained) })
    } catch {
      // The new specification cannot have them, as a job cannot have a domain. Any other error comes again below.
    }
    return batch.write(step)
  }
  const asUpdate = (step: DeploymentStep): DeploymentStep => ({
    ...step,
    action: StepAction.STEP_UPDATE,
    isForced: false,
  })
  const release = (step: DeploymentStep, claims: EndpointClaims): unknown =>
    batch.write({ ...asUpdate(step), spec: withoutClaims(specOf(step)!, claims.takenFrom(specOf(step), step)) })
  const setState = (step: DeploymentStep, state: StepState): void => tx.update('deploymentStep', { ...step, state })

  for (const step of holders) {
    const service = serviceOf(step)!
    if (!isApplied(step) || step.state === StepState.STEP_FAILED) release(step, now)
    else if (isRolledBack(service)) {
      release(step, now)
      tx.update('deploymentStep', rolledBackStep(step, service))
    } else {
      write(asUpdate(step))
      setState(step, StepState.STEP_APPLIED)
    }
  }
  for (const step of releasing) {
    release(step, claimed)
    setState(step, StepState.STEP_RELEASING)
  }
  for (const step of written) {
    write(step)
    setState(step, step.action === StepAction.STEP_REMOVE ? StepState.STEP_CONVERGED : StepState.STEP_APPLIED)
  }
  for (const step of [...holders, ...ready])
    dropFromRollback(tx, serviceOf(step), step, releasing.includes(step) ? claimed : now)
  return [...holders.map(asUpdate), ...ready].flatMap(changesOf)
}

/**
 * Removes the ports and domains that another service has taken from a service's previous and stable specs, so that its
 * own rollback does not claim them again.
 */
function dropFromRollback(
  tx: Transaction,
  service: Service | null,
  step: DeploymentStep,
  claims: EndpointClaims,
): void {
  if (!service) return
  const [previousSpec, stableSpec] = [service.previousSpec, service.stableSpec].map((spec) => {
    const taken = claims.takenFrom(spec, step)
    return taken.length > 0 ? withoutClaims(spec!, taken) : spec
  })
  if (previousSpec !== service.previousSpec || stableSpec !== service.stableSpec)
    tx.update('service', { ...service, previousSpec: previousSpec ?? null, stableSpec: stableSpec ?? null })
}
