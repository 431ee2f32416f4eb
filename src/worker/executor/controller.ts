import {
  type ComposeOptions,
  type ContainerStatus,
  FirstHealthCheck,
  type LogLine,
  type LogRequest,
  MountType,
  type Node,
  type PortConfig,
  PortProtocol,
  PortRequirement,
  PublishMode,
  type StoreSettings,
  type Task,
  TaskReadiness,
  TaskState,
  Timestamp,
} from '#proto'
import { withClusterLogin } from '../../common/api/registry-login.js'
import type { DomainCheckJson } from '../../common/api/rehearsal.js'
import { type Clock, isKind, millisOf, ShoalError, type SingleFlight, STACK_LABEL } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { healthCheckSource } from '../../common/rules/health-checks.js'
import { isOfProject } from '../../common/rules/listening.js'
import { usesReadiness } from '../../common/rules/readiness.js'
import { COPY_OF_LABEL } from '../../common/rules/sealed-copy.js'
import { secretEnvironment, secretVariables } from '../../common/rules/secret-env.js'
import { DEFAULT_STOP_GRACE_MS } from '../../common/rules/spec-normal-form.js'
import { imagesOfTask, registryAuthFor } from '../../common/rules/task-images.js'
import { VOLUME_HAS_WRITER } from '../../common/rules/volume-writers.js'
import type { ContainerView, Engine } from '../../engine/index.js'
import type { StoppedContainers } from '../backups/suspensions.js'
import type { Dependencies, ObservedTask, ReadinessListener, TaskController, TaskExit } from '../contract.js'
import { expandContainerSpec, type FetchSecret, taskName, withDriverSecrets } from '../dependencies/index.js'
import { filesOf, type TaskFiles } from '../dependencies/task-files.js'
import { drainTask } from '../gateway/drain.js'
import { waitForListener } from '../gateway/readiness.js'
import {
  gatewayAddressOf,
  listeningPorts,
  loopbackSockets,
  reachablePorts,
  readSockets,
} from '../gateway/task-sockets.js'
import type { ImageDistribution } from '../images/index.js'
import { checkProjectFilesOwner } from '../images/project-files.js'
import { TASK_LABEL } from '../task-label.js'
import { containerBody } from './container-config.js'
import { runEarlyHealthChecks } from './early-health-checks.js'
import { oomMessage, unhealthyMessage } from './failure-cause.js'
import { firstHealthCheckOf } from './first-health-check.js'
import { type ContainerRequest, execHooks, removeInitContainer, runInitContainers } from './lifecycle-hooks.js'
import { hasVisiblePorts, READINESS_EVENTS, readinessOf } from './readiness.js'
import { runRecoveryServer } from './recovery-server.js'
import {
  joinedServices,
  untilNamespaceOwnerStops,
  waitForJoinedServices,
  withSharedNamespaces,
} from './shared-namespaces.js'
import { withChosenDevices } from './task-devices.js'

/** The kinds of errors that would occur again if this node tried once more. */
const REJECTED_KINDS = new Set(['invalid', 'notFound', 'forbidden', 'conflict'])

/**
 * The time after which a refused start is tried again although the other writer runs, in ms, since a label may have
 * changed.
 */
const REFUSAL_VALID_MS = 60_000

/** The end of a task that has to be replaced, so that it joins the other service's next container. */
const NAMESPACE_LOST: TaskExit = {
  exitCode: 0,
  message: 'the task whose namespace it shares has stopped',
  isInterrupted: true,
}

const rejected = (e: unknown): ShoalError => {
  const s = ShoalError.from(e)
  return REJECTED_KINDS.has(s.kind)
    ? new ShoalError(s.kind, s.code, s.message, { ...s.fields, rejected: true }, { cause: s })
    : s
}

const clientLost = (): ShoalError =>
  new ShoalError('unavailable', 'clientLost', 'the client of the one-off container is no longer attached')

const isUp = ({ state }: ContainerView): boolean => state.status === 'running' || state.status === 'paused'

/** Sends a request from inside a container's network namespace. Resolves with the status, or with null if the port is closed. */
export type RequestContainer = (
  container: ContainerView,
  request: DomainCheckJson,
  signal: AbortSignal,
) => Promise<number | null>

/** What a controller needs from the node. */
export interface ControllerModules {
  readonly clock: Clock
  readonly engine: Engine
  readonly logger: Logger
  readonly dependencies: Dependencies
  readonly files: TaskFiles
  readonly preferLocalImages: boolean
  /** The pulls that this node's tasks are waiting for. */
  readonly pulls: SingleFlight<void>
  /** The distribution of images among nodes. It is missing if images only come from registries. */
  readonly images?: Pick<ImageDistribution, 'fetch' | 'isBuilt' | 'credentials'> &
    Partial<Pick<ImageDistribution, 'isOutdated'>>
  /** Fetches a secret from its driver. It is missing if no secret has a driver. */
  readonly fetchSecret?: FetchSecret
  /** The containers that backups have stopped. It is missing if no backups run on this node. */
  readonly stoppedForBackup?: StoppedContainers
  /** Sends a request to a container. It is missing if tasks get no requests. */
  readonly requestContainer?: RequestContainer
  /** Returns this node's object, for templates. */
  readonly node: () => Promise<Pick<Node, 'id' | 'description'>>
}

/** Runs the container of one task with the engine. */
export class ContainerController implements TaskController {
  #task: Task
  /** The id of the task's container; "" if it was not created or not looked up yet. */
  #containerId = ''
  /** Whether this controller has created the container, and not an earlier daemon. */
  #hasCreated = false
  /** The engine's last refusal of the start because of another writer, and when that was by the monotonic clock. */
  #refusal: { readonly error: ShoalError; readonly atMs: number } | null = null
  /** Whether the health check of a project's task has passed once. */
  #firstCheck: FirstHealthCheck
  private readonly engine: Engine
  private readonly logger: Logger

  constructor(
    task: Task,
    private readonly modules: ControllerModules,
  ) {
    this.#task = task
    this.#firstCheck = task.status?.firstHealthCheck ?? FirstHealthCheck.FIRST_CHECK_NONE
    this.engine = modules.engine
    this.logger = modules.logger
  }

  get #composeOptions(): ComposeOptions | null {
    return this.#task.spec?.container?.host?.compose ?? null
  }

  #container(): ContainerView | null {
    const { containers } = this.engine
    if (this.#containerId === '') {
      const found = containers.list().find((c) => c.config.Labels?.[TASK_LABEL] === this.#task.id)
      this.#containerId = found?.id ?? ''
      return found ?? null
    }
    try {
      return containers.get(this.#containerId)
    } catch (e) {
      if (isKind(e, 'notFound')) return null
      throw e
    }
  }

  #requireContainer(): ContainerView {
    const c = this.#container()
    if (!c) throw new ShoalError('notFound', 'taskContainerGone', `the container of task ${this.#task.id} is gone`)
    return c
  }

  async prepare(signal: AbortSignal): Promise<void> {
    if (this.#task.oneOff) {
      // A one-off's client attaches between the creation and the start, so an existing container was attached to an
      // earlier daemon.
      if (this.#container() || this.#task.desiredState > TaskState.TASK_READY) throw clientLost()
      return this.#prepare(signal, false)
    }
    // The container whose namespaces it joins may be replaced until the start, so `start` creates this one.
    if (joinedServices(this.#composeOptions).length > 0 && !this.#container()) return this.#sharedPull(signal)
    return this.#prepare(signal, this.#task.predecessorId !== '')
  }

  async #prepare(signal: AbortSignal, mayPredecessorRun: boolean): Promise<void> {
    if (this.#container()) return
    await this.#ensureNetworks()
    await this.#sharedPull(signal)
    try {
      if (!mayPredecessorRun || !(await this.#hasExclusiveVolume())) await this.#create()
    } catch (e) {
      throw rejected(e)
    }
  }

  /**
   * Whether the task mounts a volume that may be attachable to one host only: a plugin's, or a block device. Creating a
   * container mounts its volumes, so that is left to `start`.
   */
  async #hasExclusiveVolume(): Promise<boolean> {
    const { mounts } = expandContainerSpec(this.#task, await this.modules.node())
    for (const { type, source, volumeDriver } of mounts) {
      if (type !== MountType.VOLUME || source === '') continue
      const existing = await this.engine.volumes.get(source).catch((e: unknown) => {
        if (isKind(e, 'notFound')) return null
        throw e
      })
      const driver = existing?.driver ?? (volumeDriver?.name || 'local')
      if (driver !== 'local' || (existing ?? volumeDriver)?.options?.device?.startsWith('/dev/')) return true
    }
    return false
  }

  async #ensureNetworks(): Promise<void> {
    for (const a of this.#task.networks) if (a.network) await this.engine.networks.ensureSwarmNetwork(a.network)
  }

  /** Writes the task's secrets and configs. Returns their bind mounts, which are the same each time. */
  async #writeFiles(): Promise<{ source: string; target: string }[]> {
    const { files, fetchSecret, dependencies: given } = this.modules
    const node = await this.modules.node()
    const dependencies = fetchSecret ? await withDriverSecrets(this.#task, given, fetchSecret) : given
    const spec = expandContainerSpec(this.#task, node)
    const wanted = filesOf(this.#task, spec, node, dependencies)
    // The managers could not check the values of drivers and templates.
    secretEnvironment(secretVariables(spec).map((variable) => ({ ...variable, data: wanted[variable.index]!.data })))
    const paths = await files.write(this.#task.id, wanted)
    return wanted.map((f, i) => ({ source: paths[i]!, target: f.target }))
  }

  async #create(): Promise<void> {
    const stacks = [STACK_LABEL, COPY_OF_LABEL].map((key) => this.#task.serviceAnnotations?.labels[key] ?? '')
    for (const image of imagesOfTask(this.#task.spec))
      await checkProjectFilesOwner(this.engine.images, image, ...stacks)
    try {
      const { body, options } = await this.#containerRequest()
      await this.engine.containers.create(body, options)
    } catch (e) {
      await this.modules.files.remove(this.#task.id)
      throw e
    }
    this.#hasCreated = true
  }

  /** Writes the task's files, and returns the arguments that create its container. */
  async #containerRequest(): Promise<ContainerRequest> {
    const node = await this.modules.node()
    const cdi = this.#task.assignedGenericResources.length > 0 ? await this.engine.devices() : undefined
    const spec = withChosenDevices(this.#task, expandContainerSpec(this.#task, node), '/dev', cdi)
    const mounts = await this.#writeFiles()
    const secretEnv = secretVariables(spec).map(({ index, ...variable }) => ({
      ...variable,
      path: mounts[index]!.source,
    }))
    const secretFiles = spec.secrets.map(({ secretName }, index) => ({ name: secretName, path: mounts[index]!.source }))
    return {
      body: withSharedNamespaces(this.engine.containers, containerBody(this.#task, spec, mounts), this.#composeOptions),
      options: { name: taskName(this.#task), isReplaceable: true, secretEnv, secretFiles },
    }
  }

  /**
   * Replicas that start together share one pull. Tasks of another service or specification do not: their login may
   * differ, and their tag may have been pushed again since that pull began.
   */
  #sharedPull(signal: AbortSignal): Promise<void> {
    const { id, serviceId, specVersion } = this.#task
    const key = specVersion ? `${serviceId} ${specVersion.index}` : id
    return this.modules.pulls.run(key, { signal, onOutput: () => {} }, async (run) => {
      for (const image of imagesOfTask(this.#task.spec)) await this.#pull(image, run.signal)
    })
  }

  /**
   * Gets an image of the task. One that is named by digest, or was built in the cluster, is not requested again if it is
   * here. For any other tag the registry is asked, and if it does not answer the local image is used.
   */
  async #pull(image: string, signal: AbortSignal): Promise<void> {
    const local = await this.engine.images.get(image).catch((e: unknown) => {
      if (isKind(e, 'notFound')) return null
      throw e
    })
    if (local && this.modules.preferLocalImages) return
    if (local && (image.includes('@sha256:') || image.startsWith('sha256:'))) return
    const { images } = this.modules
    const isUsable = local !== null && !(await images?.isOutdated?.(image))
    if (isUsable && (await images?.isBuilt(image))) return
    const registryAuth = registryAuthFor(this.#task.spec, image)
    const fromRegistry = async () => {
      const own = registryAuth ? JSON.parse(Buffer.from(registryAuth, 'base64url').toString('utf8')) : null
      return withClusterLogin(
        own,
        async () => images?.credentials(image),
        (auth) => this.engine.images.pull(image, { auth, signal }),
      )
    }
    try {
      await (images && !isUsable ? images.fetch(image, { signal }, fromRegistry) : fromRegistry())
    } catch (e) {
      if (signal.aborted || !isUsable) throw rejected(e)
      this.logger.warn('pull failed, using the local image', { image, error: (e as Error).message })
    }
  }

  async start(signal: AbortSignal, runs: () => Promise<void>, onReadiness?: ReadinessListener): Promise<boolean> {
    this.#repeatRefusal()
    if (!this.#container()) await this.#createAgain(signal)
    const c = this.#requireContainer()
    if (!this.#hasCreated && !isUp(c)) {
      // The host may have rebooted since, and files and networks are only in memory.
      await this.#ensureNetworks()
      await this.#writeFiles()
    }
    const events = new AbortController()
    const stop = (): void => events.abort()
    signal.addEventListener('abort', stop, { once: true })
    // Subscribed before the start, so that a health change between the two is not missed.
    const changes = this.engine.events.subscribe({ sinceMs: null, untilMs: null, signal: events.signal })
    // The subscription of a generator only begins with its first `next`.
    const iterator = changes[Symbol.asyncIterator]()
    const first = iterator.next()
    try {
      await this.#startContainer(c, signal).catch((e: unknown) => {
        const error = ShoalError.from(e)
        if (error.code === VOLUME_HAS_WRITER) this.#refusal = { error, atMs: this.modules.clock.monotonic() }
        if (!isKind(e, 'notModified')) throw e
      })
      const isRunning = (): boolean => isUp(this.#requireContainer())
      const postStart = this.#composeOptions?.postStart ?? []
      if (postStart.length > 0 && isRunning())
        await execHooks(
          { containers: this.engine.containers, containerId: c.id, signal },
          'post_start',
          postStart,
        ).catch((error: unknown) => {
          // If the container has exited, its status is the better explanation.
          if (isRunning()) throw error
        })
      const settled = (): boolean => {
        if (!isRunning()) return true
        const health = this.#decisiveHealth(this.#requireContainer())?.status ?? 'none'
        if (health === 'unhealthy') this.#checkHealth(onReadiness, true)
        else if (this.#firstCheck) onReadiness?.(TaskReadiness.READINESS_OK, '', this.#firstCheck)
        return health === 'healthy' || health === 'none'
      }
      const { health, pid } = this.#requireContainer().state
      if ((health?.status ?? 'none') === 'none') {
        const sockets = async (): Promise<string> => (isRunning() ? readSockets(pid) : '')
        await waitForListener(this.#task, { clock: this.modules.clock, signal, sockets, onWaiting: runs })
      }
      if (settled()) return isRunning()
      await runs()
      // It rejects when the start has ended, or the container is gone.
      if (this.#task.startupProbe?.wasHealthy) this.#checkHealthEarly(c.id, events.signal).catch(() => {})
      for (let e = await first; !e.done; e = await iterator.next())
        if (e.value.type === 'container' && e.value.actorId === c.id && settled()) return isRunning()
      signal.throwIfAborted()
      throw new ShoalError('unavailable', 'eventsEnded', 'the event stream ended before the container was healthy')
    } finally {
      signal.removeEventListener('abort', stop)
      events.abort()
      await iterator.return?.(undefined)
    }
  }

  #checkHealthEarly(id: string, signal: AbortSignal): Promise<never> {
    const isListening = async (): Promise<boolean> => Boolean((await this.observe()).ports?.length)
    const check = (): Promise<void> => this.engine.containers.checkHealthEarly(id)
    return runEarlyHealthChecks({ clock: this.modules.clock, isListening, check }, signal)
  }

  /** Starts the container, after its `pre_start` hooks. */
  async #startContainer({ id, state }: ContainerView, signal: AbortSignal): Promise<void> {
    const { containers } = this.engine
    const hooks = this.#composeOptions?.preStart ?? []
    await this.#applyNetworkPolicy(id)
    const recovery = this.#composeOptions?.recovery
    if ((hooks.length > 0 || recovery) && state.status === 'created') {
      const start = async (initId: string): Promise<void> => {
        await this.#applyNetworkPolicy(initId)
        await containers.start(initId).finally(() => this.engine.networks.forgetSandboxOwner(initId))
      }
      const target = { containers, containerId: id, signal, start, clock: this.modules.clock }
      const request = await this.#containerRequest()
      if (recovery) {
        await runRecoveryServer(target, recovery, request)
        await this.#ensureNetworks()
      }
      await runInitContainers(target, hooks, request)
      await this.#ensureNetworks()
    }
    await containers.start(id)
  }

  /** Applies the network policy of the task's service and stack to a container. */
  #applyNetworkPolicy(containerId: string): Promise<void> {
    const { serviceId, oneOff, serviceAnnotations, arePortsClosed } = this.#task
    const stack = serviceAnnotations?.labels[STACK_LABEL] ?? ''
    const owner = { serviceId: oneOff?.serviceId ?? serviceId, stack, arePortsClosed }
    return this.engine.networks.setSandboxOwner(containerId, owner)
  }

  /** Spares the engine a start while the other writer still runs. One that a backup has stopped keeps its volume too. */
  #repeatRefusal(): void {
    if (this.#refusal === null) return
    const { error, atMs } = this.#refusal
    const id = String(error.fields.containerId)
    const isRecent = this.modules.clock.monotonic() - atMs < REFUSAL_VALID_MS
    if (this.modules.stoppedForBackup?.isStopped(id)) throw error
    if (isRecent && this.engine.containers.list().some((c) => c.id === id && isUp(c))) throw error
  }

  /**
   * Creates the container at the task's start, if it was removed while the task waited or `prepare` has not created it.
   */
  async #createAgain(signal: AbortSignal): Promise<void> {
    if (this.#task.oneOff) throw clientLost()
    this.#containerId = ''
    await this.modules.files.remove(this.#task.id)
    const { containers } = this.engine
    await waitForJoinedServices({ containers, clock: this.modules.clock, signal }, this.#composeOptions)
    await this.#prepare(signal, false)
  }

  async wait(signal: AbortSignal, onReadiness?: ReadinessListener): Promise<TaskExit> {
    const c = this.#requireContainer()
    // An older version may have started the container, and an update of the task may have opened its ports.
    void this.#applyNetworkPolicy(c.id).catch((error: unknown) =>
      this.logger.error('failed to apply the network policy', { taskId: this.#task.id, error: String(error) }),
    )
    const both = new AbortController()
    const stop = (): void => both.abort(signal.reason)
    signal.addEventListener('abort', stop, { once: true })
    try {
      const end = await Promise.race([
        this.#untilExit(c.id, both.signal),
        this.#watchHealth(c.id, both.signal, onReadiness),
        ...(joinedServices(this.#composeOptions).length > 0
          ? [untilNamespaceOwnerStops(this.engine.containers, c, both.signal).then(() => NAMESPACE_LOST)]
          : []),
      ])
      if (end === NAMESPACE_LOST) await this.shutdown()
      await this.modules.files.remove(this.#task.id)
      return end
    } finally {
      signal.removeEventListener('abort', stop)
      both.abort()
    }
  }

  async #untilExit(id: string, signal: AbortSignal): Promise<TaskExit> {
    const { exitCode, error } = await this.engine.containers.wait(id, 'not-running', signal)
    const start = (): Promise<void> => this.#ensureNetworks().then(() => this.engine.containers.start(id))
    if (await this.modules.stoppedForBackup?.restart(id, start, signal)) return this.#untilExit(id, signal)
    const state = this.#container()?.state
    // The start of a task's container is not fsynced, so a power failure can leave it "created".
    if (state?.isInterrupted || state?.status === 'created')
      return { exitCode, message: 'its host or daemon went down', isInterrupted: true }
    const limitBytes = Number(this.#task.spec?.resources?.limits?.memoryBytes ?? 0)
    const oom = state ? oomMessage({ ...state, exitCode }, limitBytes) : ''
    return { exitCode, message: oom || error || (exitCode === 0 ? '' : `task: non-zero exit (${exitCode})`) }
  }

  async #watchHealth(id: string, signal: AbortSignal, onReadiness?: ReadinessListener): Promise<never> {
    const c = this.#requireContainer()
    this.#checkHealth(onReadiness, isUp(c) && c.state.health?.status === 'unhealthy')
    for await (const e of this.engine.events.subscribe({ sinceMs: null, untilMs: null, signal })) {
      if (e.type === 'container' && e.actorId === id && READINESS_EVENTS.test(e.action) && !signal.aborted)
        this.#checkHealth(onReadiness, e.action === 'health_status: unhealthy')
    }
    return new Promise(() => {})
  }

  /** Reports the container's readiness. @throws `unhealthy` if the health check has failed, and is a liveness check */
  #checkHealth(onReadiness: ReadinessListener | undefined, hasFailed: boolean): void {
    const c = this.#container()
    if (!c) return
    const health = this.#decisiveHealth(c)
    const source = isOfProject(this.#task.spec) ? ` (${healthCheckSource(this.#task.spec)})` : ''
    if (hasFailed && !usesReadiness(this.#task.serviceAnnotations))
      throw new ShoalError('unavailable', 'unhealthy', unhealthyMessage(health) + source)
    const backups = this.modules.stoppedForBackup
    const isInBackup = !!backups && (backups.isPaused(c.id) || backups.isStopped(c.id))
    const [readiness, message] = readinessOf({ status: c.state.status, health }, isInBackup) ?? []
    if (readiness !== undefined)
      onReadiness?.(
        readiness,
        message + (readiness === TaskReadiness.READINESS_UNHEALTHY ? source : ''),
        this.#firstCheck,
      )
  }

  /** Notes whether the container's health check has passed. Returns its state, or null while the check is advisory. */
  #decisiveHealth({ state: { health } }: ContainerView): ContainerView['state']['health'] {
    if (isOfProject(this.#task.spec)) this.#firstCheck = firstHealthCheckOf(health, this.#firstCheck)
    return this.#task.hasAdvisoryHealthCheck && this.#firstCheck !== FirstHealthCheck.FIRST_CHECK_PASSED ? null : health
  }

  async listeningPorts(): Promise<number[] | null> {
    const address = gatewayAddressOf(this.#task)
    const c = address ? this.#container() : null
    if (!address || !c || (c.state.health?.status ?? 'none') !== 'none' || !hasVisiblePorts(c.hostConfig)) return null
    return isUp(c) ? listeningPorts(await readSockets(c.state.pid), address) : []
  }

  async observe(): Promise<ObservedTask> {
    const c = this.#requireContainer()
    const hasHealthCheck = (this.#decisiveHealth(c)?.status ?? 'none') !== 'none'
    // In a shared network namespace, the sockets may be those of other programs.
    const isUncertain = !hasVisiblePorts(c.hostConfig) || /^(host$|container:)/.test(c.hostConfig.NetworkMode ?? '')
    // The leader has seen these ports among the sockets of another task of the service.
    const requirement = this.#task.startupProbe?.portRequirement
    const wasSeen = requirement === PortRequirement.PORTS_ANY || requirement === PortRequirement.PORTS_PREFERRED
    if (isUncertain && !wasSeen) return { ports: null, hasHealthCheck }
    const sockets = isUp(c) ? await readSockets(c.state.pid) : ''
    return { ports: reachablePorts(sockets), loopbackSockets: loopbackSockets(sockets), hasHealthCheck }
  }

  async storeSettings(): Promise<StoreSettings[] | null> {
    return this.engine.containers.storeSettings(this.#requireContainer().id)
  }

  async request(request: DomainCheckJson, signal: AbortSignal): Promise<number | null> {
    return (await this.modules.requestContainer?.(this.#requireContainer(), request, signal)) ?? null
  }

  async drain(signal: AbortSignal): Promise<void> {
    await drainTask(this.#task, this.#container()?.state.pid ?? 0, { clock: this.modules.clock, signal })
  }

  async shutdown(): Promise<void> {
    const c = this.#container()
    if (!c) return
    await this.modules.stoppedForBackup?.forget(c.id)
    const grace = this.#task.spec?.container?.stopGracePeriod ?? null
    if (this.#composeOptions?.preStart.length || this.#composeOptions?.recovery)
      await removeInitContainer(this.engine.containers, c.id)
    if (c.state.status === 'running')
      await this.#runPreStop(c.id, grace === null ? DEFAULT_STOP_GRACE_MS : Number(grace) / 1e6)
    await this.engine.containers
      .stop(c.id, grace !== null ? { timeoutSeconds: Math.ceil(Number(grace) / 1e9) } : {})
      .catch((e: unknown) => {
        if (!isKind(e, 'notModified') && !isKind(e, 'notFound')) throw e
      })
    await this.modules.files.remove(this.#task.id)
  }

  /** Runs the `pre_stop` hooks. The container is stopped also if they fail or time out. */
  async #runPreStop(containerId: string, timeoutMs: number): Promise<void> {
    const hooks = this.#composeOptions?.preStop ?? []
    if (hooks.length === 0) return
    const timeout = new AbortController()
    using _timer = this.modules.clock.after(timeoutMs, () => timeout.abort(new Error('the stop grace period is over')))
    try {
      await execHooks({ containers: this.engine.containers, containerId, signal: timeout.signal }, 'pre_stop', hooks)
    } catch (error) {
      this.logger.warn('pre_stop hook failed', { taskId: this.#task.id, error: String(error) })
    }
  }

  async remove(): Promise<void> {
    const c = this.#container()
    if (c) await this.#removeContainer(c.id)
    this.engine.networks.forgetSandboxOwner(this.#containerId)
    await this.modules.files.remove(this.#task.id)
  }

  async #removeContainer(id: string): Promise<void> {
    await this.engine.containers.remove(id, { force: true, volumes: true, link: false }).catch((e: unknown) => {
      if (!isKind(e, 'notFound')) throw e
    })
  }

  async update(task: Task): Promise<void> {
    this.#task = task
  }

  async status(): Promise<{ container: ContainerStatus | null; ports: PortConfig[] }> {
    const c = this.#container()
    if (!c) return { container: null, ports: [] }
    const wanted = (this.#task.endpoint?.ports ?? []).filter((p) => p.publishMode === PublishMode.HOST)
    const words = { tcp: PortProtocol.TCP, udp: PortProtocol.UDP, sctp: PortProtocol.SCTP } as const
    return {
      container: { containerId: c.id, pid: c.state.pid, exitCode: c.state.exitCode },
      // A port for both IPv4 and IPv6 is one port of the service.
      ports: c.ports
        .filter((p) => p.hostIp !== '::')
        .map((p) => ({
          name: wanted.find((w) => w.targetPort === p.containerPort && w.protocol === words[p.protocol])?.name ?? '',
          protocol: words[p.protocol],
          targetPort: p.containerPort,
          publishedPort: p.hostPort,
          publishMode: PublishMode.HOST,
          hostIp: p.hostIp === '0.0.0.0' ? '' : p.hostIp,
        })),
    }
  }

  async *logs(request: LogRequest, signal: AbortSignal): AsyncIterable<LogLine> {
    const c = this.#requireContainer()
    const since = request.since
    const labels = {
      'com.docker.swarm.node.id': this.#task.nodeId,
      'com.docker.swarm.service.id': this.#task.serviceId,
      'com.docker.swarm.task.id': this.#task.id,
    }
    for await (const e of this.engine.containers.logs(
      c.id,
      {
        stdout: request.stdout,
        stderr: request.stderr,
        follow: request.follow,
        sinceMs: since ? millisOf(since.seconds, since.nanos) : null,
        untilMs: null,
        tail: request.tail < 0 ? null : request.tail,
      },
      signal,
    )) {
      yield {
        taskId: this.#task.id,
        timestamp: timestampOf(e.time),
        stream: e.stream === 'stderr' ? 2 : 1,
        data: e.data,
        attributes: { ...e.attributes, ...labels },
      }
    }
  }
}

/** Parses RFC 3339 with up to nine digits of fraction, without loss. */
function timestampOf(time: string): Timestamp {
  const m = /^(.*?)(?:\.(\d+))?(Z|[+-]\d\d:\d\d)$/.exec(time)
  if (!m) return Timestamp.create()
  return Timestamp.create({
    seconds: Math.floor(Date.parse(`${m[1]}${m[3]}`) / 1000),
    nanos: Number((m[2] ?? '').padEnd(9, '0').slice(0, 9)),
  })
}
