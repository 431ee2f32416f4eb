import {
  type Caller,
  type CreateRequest,
  type CreateResponse,
  type Endpoint,
  Halt,
  HostOptions,
  JobStatus,
  type OperateRequest,
  type PortConfig,
  PortProtocol,
  PublishMode,
  type PullOptions,
  type Schedule,
  Service,
  type ServiceMode,
  type ServiceSpec,
  type TaskSpec,
  type Timestamp,
  UpdateOrder,
  type UpdateRequest,
  UpdateState,
  UpdateStatus,
  Version,
} from '#proto'
import { type Clock, incrementUint64, isKind, newObjectId, unimplemented } from '../../common/index.js'
import { timestamp } from '../ca/index.js'
import { supersedeDeployment, undoneChangeWarnings, withAuthor } from '../deploys/index.js'
import type { Admission, AdmittedService, PlannedSpecs, ServiceChange } from '../feature/index.js'
import {
  badSpec,
  checkNewLabels,
  checkUnlessStored,
  clusterMs,
  crashLoopsOf,
  equal,
  hasStableSpec,
  hasUnstableSpec,
  ingressPortsOf,
  isNodeLocalNetwork,
  lookUp,
  millis,
  nextDue,
  objectNotFound,
  payloadName,
  refused,
  specToValidate,
  splitVersion,
  withStableSpec,
} from '../objects/index.js'
import { beginRun, isDirty, missingDependencies, newIteration } from '../orchestrator/index.js'
import { checkQuotas } from '../quotas/index.js'
import { registryOf } from '../registries/index.js'
import { authorizeObject, authorizeService, authorizeSpec, isRestricted } from '../stack-policy/index.js'
import type { ReadView, Store, Tables, Transaction } from '../store/index.js'
import { sampleTask } from '../volume-model/index.js'
import { checkManagerPorts } from './manager-ports.js'
import { presentIngress } from './networks.js'
import { otherServices } from './other-services.js'
import { asPreviousSpec, withHistory } from './overlapping-updates.js'
import { applyServiceAction } from './service-actions.js'
import { checkServiceLimits } from './service-limits.js'
import { checkServiceSpec } from './validate-service.js'

type CreateOptions = Partial<Pick<CreateRequest, 'dryRun' | 'stopped' | 'untilUpdate' | 'completed' | 'replaces'>>

/**
 * Creates, changes and removes services. It decides what an update means for the specification that is kept for a
 * rollback.
 */
export class ServiceControl {
  constructor(
    private readonly store: Store,
    private readonly clock: Clock,
    private readonly admissions: readonly Admission[],
    private readonly beforeChange: typeof supersedeDeployment = supersedeDeployment,
  ) {}

  async create(
    given: ServiceSpec,
    caller: Caller | null = null,
    options: CreateOptions = {},
  ): Promise<{ id: string; warnings: CreateResponse['warnings'] }> {
    const id = newObjectId()
    const warnings = await this.store
      .update((tx) => {
        if (options.dryRun) for (const other of options.replaces ?? []) this.removeIn(tx, other, caller)
        const warnings = this.createIn(tx, { ...options, id, given }, caller)
        if (options.dryRun) throw new DryRun(warnings)
        checkQuotas(tx, [{ from: null, to: tx.get('service', id)!.spec }])
        return warnings
      })
      .catch(warningsOfDryRun)
    return { id, warnings: [...warnings, ...this.featureWarnings(this.store.view(), id)] }
  }

  /** Returns the warnings about the specification. */
  createIn(
    tx: Transaction,
    { id, given, ...options }: CreateOptions & { readonly id: string; readonly given: ServiceSpec },
    caller: Caller | null,
    planned?: PlannedSpecs,
  ): string[] {
    checkServiceSpec(given, null, this.clock.now())
    if (options.completed && !isJob(given.mode)) throw badSpec('only a job can be created as completed')
    if (options.untilUpdate && !options.stopped) throw badSpec('untilUpdate needs stopped')
    const spec = resolveNetworks(tx, preserveExtensions(given, null), null)
    authorizeSpec(tx, caller, { kind: 'service', spec })
    checkServiceLimits(tx, spec, null)
    checkAgainstCluster(tx, spec, id)
    const next = Service.create({
      id,
      spec,
      author: caller?.user ?? '',
      needsLinkLocalGrant: true,
      specVersion: Version.create(),
      jobStatus: isJob(spec.mode) ? firstIteration(tx, spec, tx.now, options.completed === true) : null,
      halt: options.stopped ? Halt.create({ all: true, untilUpdate: options.untilUpdate ?? false }) : null,
    })
    const admitted = this.#admit(tx, { old: null, next, isRollback: false, caller }, planned)
    this.beforeChange(tx, { from: null, to: spec }, caller)
    if (!options.dryRun) tx.create('service', admitted.service)
    return [...warningsFor(given, null), ...admitted.warnings]
  }

  async update(request: UpdateRequest, caller: Caller | null = null): Promise<{ warnings: string[] }> {
    const warnings = await this.store.update((tx) => {
      const from = tx.get('service', request.id)?.spec ?? null
      const warnings = this.updateIn(tx, request, caller)
      const to = tx.get('service', request.id)!.spec
      checkQuotas(tx, [{ from, to }])
      return [...warnings, ...undoneChangeWarnings(from!, to!)]
    })
    if (!request.onlyRegistryAuth) warnings.push(...this.featureWarnings(this.store.view(), request.id))
    return { warnings }
  }

  /** Returns the warnings about the specification. */
  updateIn(tx: Transaction, request: UpdateRequest, caller: Caller | null, planned?: PlannedSpecs): string[] {
    const service = tx.get('service', request.id)
    if (!service || service.pendingDelete) throw objectNotFound('service', request.id)
    authorizeService(tx, caller, service.spec!, request.rollback ? 'roll back' : 'update')
    if (request.onlyRegistryAuth) {
      this.#storeRegistryAuth(tx, service, request)
      return []
    }
    const name = service.spec?.annotations?.name
    if (request.toStable && hasStableSpec(service)) {
      if (crashLoopsOf(tx.tasksOfService(service.id), clusterMs(tx.now)).length === 0)
        return [`service ${name} already has its stable spec`]
      throw refused(
        'stableSpecFails',
        `service ${name} already has its stable spec, but its tasks keep exiting: to return to the previous spec, leave out --stable. A longer --update-monitor detects late failures`,
      )
    }
    const given = request.rollback ? null : (request.spec?.service ?? null)
    const specWarnings = given ? checkServiceSpec(given, service.spec, this.clock.now()) : []
    const target = request.toStable && {
      previousSpec: service.stableSpec,
      previousSpecVersion: service.stableSpecVersion,
    }
    const next = request.rollback
      ? rolledBack(tx, { ...service, ...target }, tx.now, caller)
      : this.#updated(tx, service, request, caller)
    checkServiceLimits(tx, next.spec!, service.spec)
    const admitted = this.#admit(tx, { old: service, next, isRollback: request.rollback, caller }, planned)
    this.beforeChange(tx, { from: service.spec, to: admitted.service.spec }, caller)
    // Admissions may have changed the specification.
    const stored = hasStableSpec(admitted.service) ? withStableSpec(admitted.service) : admitted.service
    tx.updateAsRead('service', withAuthor(stored, service, caller), request.version)
    if (request.rollback && hasUnstableSpec(stored))
      return [
        `the previous spec of service ${name} had failed or never became stable; to return to the last one that worked: shoal service rollback --stable ${name}`,
        ...admitted.warnings,
      ]
    // A deployment decides by itself whether such a service starts.
    const warned = planned && service.halt?.untilDeploy ? null : admitted.service
    return [...warningsFor(given, warned), ...specWarnings, ...admitted.warnings]
  }

  /** Tasks that are created from now on get the credentials, also after a rollback to an image of the same registry. */
  #storeRegistryAuth(tx: Transaction, service: Service, request: UpdateRequest): void {
    const pullOptions = request.spec?.service?.task?.container?.pullOptions
    if (!pullOptions?.registryAuth || request.rollback)
      throw badSpec('onlyRegistryAuth needs the header X-Registry-Auth, and cannot be combined with a rollback')
    const renewed = (spec: ServiceSpec | null): ServiceSpec | null =>
      spec && imageRegistry(spec) === imageRegistry(service.spec) ? withAuth(spec, pullOptions) : spec
    const { spec, previousSpec, stableSpec } = service
    const next = {
      ...service,
      spec: renewed(spec),
      previousSpec: renewed(previousSpec),
      stableSpec: renewed(stableSpec),
    }
    tx.updateAsRead('service', next, request.version)
  }

  #admit(
    tx: Transaction,
    given: Omit<ServiceChange, 'nowMs' | 'otherServices'>,
    planned?: PlannedSpecs,
  ): AdmittedService {
    const change = {
      ...given,
      nowMs: this.clock.now(),
      otherServices: (volumes: readonly string[]) => otherServices(tx, given.next, volumes, planned),
      deployment: planned,
    }
    let service = change.next
    const stored = change.old?.spec ?? null
    // A deployment's labels are checked when it is accepted.
    if (!planned && !change.isRollback) checkNewLabels(tx, service.spec!)
    const validated = specToValidate(service.spec!)
    const warnings = this.admissions.flatMap((admission) =>
      checkUnlessStored(validated, stored, (spec) =>
        admission.validateService?.(tx, { ...change, next: { ...service, spec } }),
      ),
    )
    for (const admission of this.admissions) {
      const admitted = admission.mutateService?.(tx, { ...change, next: service })
      service = admitted?.service ?? service
      warnings.push(...(admitted?.warnings ?? []))
    }
    return { service, warnings }
  }

  /** The features' warnings about a stored service. */
  featureWarnings(view: ReadView, id: string): string[] {
    const service = view.get('service', id)
    return service ? this.admissions.flatMap((admission) => admission.serviceWarnings?.(view, service) ?? []) : []
  }

  #updated(tx: Transaction, service: Service, request: UpdateRequest, caller: Caller | null): Service {
    const given = request.spec?.service
    if (!given) throw badSpec('the update has no service spec')
    if (given.annotations?.name !== service.spec?.annotations?.name)
      throw unimplemented('renameService', 'renaming services is not supported')
    if (modeName(given.mode) !== modeName(service.spec?.mode ?? null))
      throw unimplemented('changeMode', 'service mode change is not allowed')
    const spec = preserveRegistryAuth(
      resolveNetworks(tx, preserveExtensions(given, service.spec), service.spec),
      service,
      { from: request.registryAuthFrom, isForAnyRegistry: !isRestricted(caller) },
    )
    authorizeSpec(tx, caller, { kind: 'service', spec }, service.spec)
    checkAgainstCluster(tx, spec, service.id)
    const next = this.replaced(tx, service, spec)
    if (next === service || mayReturnToStable(tx, service, caller)) return next
    return { ...next, ...asPreviousSpec(service), stableSpec: null, stableSpecVersion: null }
  }

  /** The service after an update to `spec`. */
  replaced(tx: Transaction, service: Service, spec: ServiceSpec): Service {
    // A repeated request must not end the monitoring of its update, nor make the new spec the target of a rollback.
    if (service.updateStatus?.state === UpdateState.UPDATE_UPDATING && equal(service.spec, spec)) return service
    const next = {
      ...service,
      spec,
      endpoint: withoutRemovedPorts(service.endpoint, spec),
      // The index is not the version that the write will get. It only has to differ from the one before.
      specVersion: Version.create({ index: service.meta?.version?.index ?? 0 }),
      halt: service.halt?.untilUpdate && runsAgain(service, spec) ? null : service.halt,
      jobStatus: nextIteration(tx, service, spec, tx.now),
    }
    return withHistory(service, next, tx.now)
  }

  operate(request: OperateRequest, caller: Caller | null = null): Promise<void> {
    return applyServiceAction({ store: this.store, clock: this.clock }, { ...request, caller }, (tx, service) => {
      const task = service.spec?.task
      const spec = { ...service.spec!, task: task ? { ...task, forceUpdate: incrementUint64(task.forceUpdate) } : null }
      return this.replaced(tx, service, spec)
    })
  }

  /**
   * Marks the service as removed. The orchestrator deletes it when its tasks have stopped, so that their addresses are
   * not reallocated too early.
   */
  async remove(id: string, caller: Caller | null = null): Promise<void> {
    await this.store.update((tx) => this.removeIn(tx, id, caller))
  }

  removeIn(tx: Transaction, id: string, caller: Caller | null): void {
    const service = tx.get('service', id)
    if (!service || service.pendingDelete) throw objectNotFound('service', id)
    authorizeObject(tx, caller, { kind: 'service', spec: service.spec })
    this.beforeChange(tx, { from: service.spec, to: null }, caller)
    tx.update('service', { ...service, pendingDelete: true, author: caller?.user ?? '' })
  }
}

/**
 * Whether the caller may have the service's stable spec. A deployer could otherwise get back what an administrator has
 * taken away, by an update that fails and is rolled back.
 */
function mayReturnToStable(view: ReadView, service: Service, caller: Caller | null): boolean {
  if (service.stableSpec === null || hasStableSpec(service)) return true
  try {
    authorizeSpec(view, caller, { kind: 'service', spec: service.stableSpec }, service.spec)
    return true
  } catch (caught) {
    if (isKind(caught, 'forbidden')) return false
    throw caught
  }
}

/** Aborts the transaction of a dry run, since admissions may have written to it. */
class DryRun extends Error {
  constructor(readonly warnings: readonly string[]) {
    super('dry run')
  }
}

function warningsOfDryRun(caught: unknown): readonly string[] {
  if (caught instanceof DryRun) return caught.warnings
  throw caught
}

/** Returns warnings about parts of the spec that are overridden or deferred. */
function warningsFor(given: ServiceSpec | null, stored: Service | null): string[] {
  const hasHostPort = given?.endpoint?.ports.some((p) => p.publishMode === PublishMode.HOST && p.publishedPort !== 0)
  const name = stored?.spec?.annotations?.name ?? ''
  return [
    ...(hasHostPort && given?.update?.order === UpdateOrder.START_FIRST
      ? ['two tasks cannot bind the same host port: with host-mode ports the update order is stop-first']
      : []),
    ...(stored?.halt?.all ? [`service ${name} is stopped: its tasks start with: shoal service start ${name}`] : []),
  ]
}

/** Whether the update gives new tasks to a service whose tasks have ended. */
function runsAgain(service: Service, spec: ServiceSpec): boolean {
  if (isJob(spec.mode) || !equal(spec.mode, service.spec!.mode)) return true
  return isDirty(sampleTask(service), { ...service, spec }, null)
}

/**
 * Returns the status of a new job. A job runs as soon as it is made, unless it has a schedule or has completed in
 * another cluster.
 */
function firstIteration(view: ReadView, spec: ServiceSpec, now: Timestamp, imported: boolean): JobStatus {
  const { schedule } = spec
  return schedule
    ? JobStatus.create({ next: dueAfter(schedule, millis(now)) })
    : { ...newIteration(view.list('node'), spec, 0, now), imported }
}

/**
 * Returns a job's status after an update or rollback, which reruns it. A scheduled job runs only if the update was
 * forced; a run in progress continues.
 */
function nextIteration(view: ReadView, service: Service, spec: ServiceSpec, now: Timestamp): JobStatus | null {
  if (!isJob(spec.mode)) return service.jobStatus
  const before = service.jobStatus ?? JobStatus.create()
  const { schedule } = spec
  if (!schedule) return newIteration(view.list('node'), spec, before.jobIteration + 1, now)
  const isSame = equal(schedule, service.spec?.schedule ?? null)
  const status = { ...before, imported: false, next: isSame ? before.next : dueAfter(schedule, millis(now)) }
  const isForced = (spec.task?.forceUpdate ?? 0) > (service.spec?.task?.forceUpdate ?? 0)
  return isForced ? beginRun(status, view.list('node'), spec, { now, dueMs: null }) : status
}

const dueAfter = (schedule: Schedule, nowMs: number): Timestamp | null => {
  const due = nextDue(schedule, nowMs)
  return due === null ? null : timestamp(due)
}

/**
 * Returns the service with its previous spec. Only tasks created from `now` on count for the rollback, since the spec
 * may have had failures earlier.
 */
function rolledBack(view: ReadView, service: Service, now: Timestamp, caller: Caller | null): Service {
  if (!service.previousSpec)
    throw refused(
      'noPreviousSpec',
      `service ${service.spec?.annotations?.name ?? service.id} does not have a previous spec`,
    )
  authorizeSpec(view, caller, { kind: 'service', spec: service.previousSpec }, service.spec)
  checkPortConflicts(view, service.previousSpec, service.id)
  const missing = missingDependencies(service.previousSpec, view)
  if (missing.length > 0)
    throw refused(
      'dependencyRemoved',
      `service ${service.spec?.annotations?.name} cannot be rolled back, since its previous spec needs what has been removed: ${missing.join(', ')}. Create that again, and update the service instead`,
    )
  return {
    ...service,
    spec: service.previousSpec,
    endpoint: withoutRemovedPorts(service.endpoint, service.previousSpec),
    specVersion: service.previousSpecVersion,
    ...asPreviousSpec(service),
    updateStatus: isJob(service.spec?.mode ?? null)
      ? null
      : UpdateStatus.create({
          state: UpdateState.ROLLBACK_STARTED,
          startedAt: now,
          message: 'manually requested rollback',
        }),
    jobStatus: nextIteration(view, service, service.previousSpec, now),
  }
}

/**
 * Replaces the names of networks by ids. Networks in the old place, the service's own list, stay there as long as they
 * do not change. Otherwise they move into the task's specification, by which tasks are recognised as out of date.
 */
function resolveNetworks(tx: Transaction, spec: ServiceSpec, old: ServiceSpec | null): ServiceSpec {
  const task = spec.task as TaskSpec
  const wanted = task.networks.length > 0 ? task.networks : spec.networks
  const networks = wanted.map((n) => {
    if (isNodeLocalNetwork(n.target)) return n
    const network = lookUp(tx, 'network', n.target)
    if (network.spec?.ingress) throw badSpec('Service cannot be explicitly attached to the ingress network', {})
    if (network.spec?.gateway)
      throw badSpec('Service cannot be explicitly attached to the gateway network: give it a domain instead')
    return { ...n, target: network.id }
  })
  const seen = new Set<string>()
  for (const n of networks) {
    if (seen.has(n.target)) throw badSpec(`service is attached to network ${n.target} twice`)
    seen.add(n.target)
  }
  if (task.networks.length === 0 && (!old || equal(networks, old.networks))) return { ...spec, networks }
  return { ...spec, task: { ...task, networks }, networks: [] }
}

function checkAgainstCluster(view: ReadView, spec: ServiceSpec, ownId: string): void {
  checkPortConflicts(view, spec, ownId)
  checkManagerPorts(view, spec, view.get('service', ownId)?.spec ?? null)
  if (ingressPortsOf(spec.endpoint?.ports).length > 0 && !presentIngress(view))
    throw refused('noIngress', 'service needs ingress network, but no ingress network is present')
  const container = spec.task?.container
  const missing = (kind: 'secret' | 'config', references: readonly { id: string; name: string }[]): void => {
    const gone = references.filter(({ id, name }) => {
      const stored = view.get(kind, id)
      return !stored || ![name, splitVersion(name).name].includes(payloadName(stored))
    })
    if (gone.length > 0)
      throw badSpec(`${kind}${gone.length > 1 ? 's' : ''} not found: ${gone.map((g) => g.name).join(', ')}`)
  }
  missing('secret', container?.secrets.map((s) => ({ id: s.secretId, name: s.secretName })) ?? [])
  missing('config', container?.configs.map((c) => ({ id: c.configId, name: c.configName })) ?? [])
}

/** An ingress port listens on every node, so no other service can publish it, in either mode. */
function checkPortConflicts(view: ReadView, spec: ServiceSpec, ownId: string): void {
  const keyOf = (p: PortConfig): string => `${p.protocol}/${p.publishedPort}`
  const ingressPorts = new Map<string, ReadonlySet<string>>()
  for (const port of spec.endpoint?.ports ?? []) {
    if (port.publishedPort === 0) continue
    for (const other of view.servicesPublishing(port.protocol, port.publishedPort)) {
      if (other.id === ownId || other.pendingDelete) continue
      if (!ingressPorts.has(other.id)) {
        const theirs = [...ingressPortsOf(other.spec?.endpoint?.ports), ...ingressPortsOf(other.endpoint?.ports)]
        ingressPorts.set(other.id, new Set(theirs.map(keyOf)))
      }
      const ingress = ingressPorts.get(other.id)!.has(keyOf(port))
      if (!ingress && port.publishMode === PublishMode.HOST) continue
      throw badSpec(
        `port '${port.publishedPort}' is already in use by service '${other.spec?.annotations?.name ?? ''}' (${other.id}) as ` +
          (ingress ? 'an ingress port' : 'a host-published port'),
        { port: port.publishedPort, protocol: PortProtocol.TCP === port.protocol ? 'tcp' : 'other', service: other.id },
      )
    }
  }
}

/**
 * The endpoint without the ports that `spec` no longer publishes. They are removed with the update itself, and not
 * later by the allocator, so that the very next request can publish them for another service.
 */
function withoutRemovedPorts(endpoint: Endpoint | null, spec: ServiceSpec): Endpoint | null {
  if (!endpoint) return null
  const keyOf = (p: PortConfig, published: number): string =>
    `${p.protocol}/${p.publishMode}/${published === 0 ? `to ${p.targetPort}` : published}`
  const wanted = new Set(spec.endpoint?.ports.map((p) => keyOf(p, p.publishedPort)))
  const ports = endpoint.ports.filter((had) => wanted.has(keyOf(had, had.publishedPort)) || wanted.has(keyOf(had, 0)))
  return ports.length === endpoint.ports.length ? endpoint : { ...endpoint, ports }
}

/**
 * Returns the spec with Shoal's extensions, which are preserved if absent and removed if empty. Docker's clients send
 * back only the fields that they know.
 */
function preserveExtensions(given: ServiceSpec, old: ServiceSpec | null): ServiceSpec {
  const schedule = given.schedule ?? old?.schedule ?? null
  const container = given.task?.container ?? null
  const host = container?.host ?? old?.task?.container?.host ?? null
  return {
    ...given,
    schedule: schedule?.cron ? schedule : null,
    task: container && {
      ...given.task!,
      container: { ...container, host: host && HostOptions.encode(host).length > 0 ? host : null },
    },
  }
}

/**
 * Returns the spec with its registry credentials. If it has none, those of the stored specification (or of the one
 * before) are kept. They may be another user's, so a deployer cannot have them sent to another registry.
 */
function preserveRegistryAuth(
  spec: ServiceSpec,
  service: Service,
  { from, isForAnyRegistry }: { readonly from: string; readonly isForAnyRegistry: boolean },
): ServiceSpec {
  if (spec.task?.container?.pullOptions?.registryAuth) return spec
  if (from !== '' && from !== 'spec' && from !== 'previous-spec')
    throw badSpec(`unsupported registryAuthFrom value: ${JSON.stringify(from)}`)
  const source: Tables['service']['spec'] = from === 'previous-spec' ? service.previousSpec : service.spec
  if (from === 'previous-spec' && !source)
    throw badSpec('service has no previous spec to take registry credentials from')
  const pullOptions: PullOptions | null = source?.task?.container?.pullOptions ?? null
  return withAuth(spec, isForAnyRegistry || imageRegistry(source) === imageRegistry(spec) ? pullOptions : null)
}

const imageRegistry = (spec: ServiceSpec | null): string => registryOf(spec?.task?.container?.image ?? '')

const withAuth = (spec: ServiceSpec, pullOptions: PullOptions | null): ServiceSpec =>
  spec.task?.container ? { ...spec, task: { ...spec.task, container: { ...spec.task.container, pullOptions } } } : spec

const isJob = (mode: ServiceMode | null): boolean => mode?.replicatedJob != null || mode?.globalJob != null

/** The mode's name in messages. */
export function modeName(mode: ServiceMode | null): string {
  if (mode?.global) return 'global'
  if (mode?.replicatedJob) return 'replicated-job'
  if (mode?.globalJob) return 'global-job'
  return 'replicated'
}
