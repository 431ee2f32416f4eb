// The engine's calls about containers, on the containers of a simulated host (src/engine/container-service.ts).
import { Writable } from 'node:stream'
import type { Task } from '#proto'
import { conflict, newHexId, notFound, ShoalError } from '../../../../../src/common/index.js'
import { commandOf } from '../../../../../src/engine/container/merge-config.js'
import { decideRestart, policyOf, startsWithDaemon } from '../../../../../src/engine/container/restart-policy.js'
import {
  type Attachment,
  type ContainerService,
  type ContainerView,
  type CreateContainerBody,
  type EndpointSettings,
  generateName,
  type WaitCondition,
} from '../../../../../src/engine/index.js'
import { checkName } from '../../../../../src/engine/lifecycle/validate.js'
import { Container, DEFAULT_START_MS, startContainer, stopContainer } from '../container.js'
import type { Daemon } from '../daemon.js'
import type { Inode } from '../file-system.js'
import { createRecord, taskOfRecord } from './container-record.js'

/** What the agent adds to the request for a task's container. */
export interface TaskRequest {
  readonly task: Task
  readonly secrets: readonly string[]
  readonly files: ReadonlyMap<string, Inode>
}

const notModified = (message: string): ShoalError => new ShoalError('notModified', 'notModified', message)

export class Containers implements Partial<ContainerService> {
  /** The names of the containers that are being created. */
  readonly #reserved = new Map<string, string>()
  /** By container: the last request that changes its state. They run one after the other. */
  readonly #requests = new WeakMap<Container, Promise<unknown>>()

  constructor(private readonly daemon: Daemon) {}

  /** Watches the standalone containers that run, and starts those whose restart policy says so. */
  recover(): void {
    for (const container of this.#all().filter(({ isTask }) => !isTask)) {
      const { record, exit, startedMs, isStopRequested, restartCount } = container
      const state = { hasBeenStartedBefore: startedMs > 0, hasBeenManuallyStopped: isStopRequested, restartCount }
      if (container.isRunning) this.#watch(container)
      else if (startsWithDaemon({ ...state, policy: policyOf(record), exitCode: exit?.exitCode ?? 0 }))
        this.start(container.id).catch(() => {})
    }
  }

  async create(body: CreateContainerBody, options: { readonly name: string }, request?: TaskRequest) {
    const { host, process } = this.daemon
    const id = request?.task.id ?? newHexId()
    const name = options.name ? checkName(options.name) : generateName(host.sim.rng, (n) => Boolean(this.#holderOf(n)))
    this.#requireUnused(name)
    this.#reserved.set(name, id)
    try {
      const record = await createRecord(this.daemon, { id, name, body }, request?.files)
      await process.sleep(1)
      const container = new Container(host, request?.task ?? taskOfRecord(id, record), request?.secrets ?? [], record)
      host.containers.set(id, container)
      this.#publish(container, 'create')
      return { id, warnings: [] }
    } finally {
      this.#reserved.delete(name)
    }
  }

  start(reference: string): Promise<void> {
    return this.#request(reference, async (container) => {
      if (container.isRunning) throw notModified(`container ${container.id} is running already`)
      for (const [name, settings] of Object.entries(container.record.endpoints))
        settings.NetworkID = this.daemon.engine.networks.findNetwork(name).id
      container.isStopRequested = false
      await this.daemon.process.sleep(50)
      await startContainer(container, this.daemon)
      this.#publish(container, 'start')
      this.#watch(container)
    })
  }

  stop(reference: string): Promise<void> {
    return this.#request(reference, async (container) => {
      container.isStopRequested = true
      if (!container.isRunning) throw notModified(`container ${container.id} is not running`)
      await stopContainer(container, this.daemon)
      this.#publish(container, 'stop')
    })
  }

  async restart(reference: string): Promise<void> {
    if (this.#find(reference).isRunning) await this.stop(reference)
    await this.start(reference)
  }

  /** Every signal ends the program. */
  async kill(reference: string, signal: string): Promise<void> {
    const container = this.#find(reference)
    if (!container.isRunning) throw conflict('notRunning', `container ${container.id} is not running`)
    container.isStopRequested = true
    container.end(/KILL|^9$/.test(signal) ? 137 : /INT|^2$/.test(signal) ? 130 : 143)
  }

  async rename(reference: string, name: string): Promise<void> {
    const container = this.#find(reference)
    this.#requireUnused(checkName(name))
    container.record.name = checkName(name)
    this.#publish(container, 'rename')
  }

  remove(reference: string, { force, volumes }: { readonly force: boolean; readonly volumes: boolean }): Promise<void> {
    return this.#request(reference, async (container) => {
      if (container.isRunning && !force)
        throw conflict(
          'running',
          `cannot remove container "${container.name}": container is running: stop the container before removing or force remove`,
        )
      container.isStopRequested = true
      container.remove()
      this.#publish(container, 'destroy')
      await this.daemon.process.sleep(1)
      for (const { source } of volumes ? container.record.mounts.filter(({ isAnonymous }) => isAnonymous) : [])
        if (source) await this.daemon.engine.volumes.remove(source, { force: true }).catch(() => {})
    })
  }

  async connect(reference: string, networkId: string, settings: EndpointSettings | null): Promise<void> {
    const { name } = this.daemon.engine.networks.findNetwork(networkId)
    this.#find(reference).record.endpoints[name] = { ...settings, NetworkID: networkId }
  }

  wait(reference: string, condition: WaitCondition, signal: AbortSignal) {
    const container = this.#find(reference)
    const status = () => ({ exitCode: container.exit?.exitCode ?? 0, error: '' })
    if (condition === 'not-running' && !container.isRunning) return Promise.resolve(status())
    return new Promise<ReturnType<typeof status>>((resolve, reject) => {
      const done = (): void => void this.daemon.process.after(0, () => resolve(status()))
      container.removed.on(done)
      if (condition !== 'removed') container.exited.on(done)
      signal.addEventListener('abort', () => reject(signal.reason), { once: true })
    })
  }

  /** Programs print nothing, so there are no values to replace. */
  secretValues: ContainerService['secretValues'] = async () => []

  /** Programs print nothing, and ignore their input. */
  async attach(reference: string, { stdin }: { readonly stdin: boolean }): Promise<Attachment> {
    const { config } = this.#find(reference).record
    const closed = new AbortController()
    const ended = this.wait(reference, 'next-exit', closed.signal).catch(() => {})
    return {
      tty: config.Tty === true,
      stdin: stdin && config.OpenStdin ? new Writable({ write: (_chunk, _encoding, done) => done() }) : null,
      output: { [Symbol.asyncIterator]: () => ({ next: () => ended.then(() => ({ done: true, value: undefined })) }) },
      detached: ended.then(() => false),
      close: () => closed.abort(),
    }
  }

  async *logs(reference: string, { follow }: { readonly follow: boolean }, signal: AbortSignal): AsyncGenerator<never> {
    if (follow) await this.wait(reference, 'not-running', signal).catch(() => {})
    yield* []
  }

  get(reference: string): ContainerView {
    return this.#view(this.#find(reference))
  }

  list(): ContainerView[] {
    return this.#all().map((container) => this.#view(container))
  }

  async size(reference: string) {
    const { files, record } = this.#find(reference)
    const bytesOf = (root?: Inode): number =>
      [...(root?.walk() ?? [])].reduce((sum, [, { data }]) => sum + data.length, 0)
    return { rw: Math.max(0, bytesOf(files.root) - bytesOf(record.root)), rootFs: bytesOf(files.root) }
  }

  userOfImage(id: string) {
    const users = this.#all().filter(({ record }) => [record, ...record.mounts].some(({ imageId }) => imageId === id))
    const user = users.find(({ isRunning }) => isRunning) ?? users[0]
    return user ? { container: user.id, running: user.isRunning } : null
  }

  #all(): Container[] {
    return [...this.daemon.host.containers.values()]
  }

  #find(reference: string): Container {
    const all = this.#all()
    const found =
      all.find(({ id, name }) => id === reference || name === reference.replace(/^\//, '')) ??
      all.find(({ id }) => reference !== '' && id.startsWith(reference))
    if (!found) throw notFound('noSuchContainer', `No such container: ${reference}`, { reference })
    return found
  }

  #holderOf(name: string): string | undefined {
    return this.#reserved.get(name) ?? this.#all().find((container) => container.name === name)?.id
  }

  #requireUnused(name: string): void {
    const holder = this.#holderOf(name)
    if (holder)
      throw conflict(
        'nameInUse',
        `Conflict. The container name "/${name}" is already in use by container "${holder}". You have to remove (or rename) that container to be able to reuse that name.`,
      )
  }

  async #request(reference: string, change: (container: Container) => Promise<void>): Promise<void> {
    const container = this.#find(reference)
    const done = (this.#requests.get(container) ?? Promise.resolve()).then(() => change(this.#find(container.id)))
    this.#requests.set(
      container,
      done.catch(() => {}),
    )
    await done
  }

  /** Publishes the events of one run, and then applies the restart policy and `AutoRemove`. */
  #watch(container: Container): void {
    const { process } = this.daemon
    const { id, record, behaviour } = container
    const becameHealthy = process.after((behaviour.startMs ?? DEFAULT_START_MS) + 1, () => {
      const health = healthOf(container)
      if (health && container.isRunning) this.#publish(container, `health_status: ${health.status}`)
    })
    const onExit = (): void => {
      const { exit, restartCount, isStopRequested, startedMs, finishedMs } = container
      const { exitCode } = exit!
      becameHealthy.cancel()
      this.#publish(container, 'die', { exitCode: String(exitCode) })
      const run = { exitCode, restartCount, isStopRequested, ranMs: finishedMs - startedMs }
      const decision = decideRestart({ ...run, policy: policyOf(record), lastDelayMs: container.restartDelayMs })
      if (decision.restart) {
        container.restartDelayMs = decision.delayMs
        container.restartCount++
        process.after(decision.delayMs, () => container.isStopRequested || this.start(id).catch(() => {}))
      } else if (record.hostConfig.AutoRemove) this.remove(id, { force: true, volumes: true }).catch(() => {})
    }
    if (!container.isRunning) return void process.after(0, onExit)
    const stop = container.exited.on(() => {
      stop()
      process.after(0, onExit)
    })
  }

  #publish({ id, name, labels, image }: Container, action: string, more = {}): void {
    const attributes = { ...labels, image, name, ...more }
    this.daemon.engine.events.publish({ type: 'container', action, actorId: id, attributes, scope: 'local' })
  }

  #view(container: Container): ContainerView {
    const { id, record, isRunning, startedMs, finishedMs, exit, restartCount } = container
    const { name, createdMs, config, hostConfig } = record
    const { copies } = this.daemon.storage.volumes
    const [path = '', ...args] = commandOf(config)
    return {
      ...{ id, name, createdMs, path, args, config, hostConfig, restartCount },
      ...{ image: record.imageId, imageReference: container.image, networkMode: hostConfig.NetworkMode ?? '' },
      state: {
        status: isRunning ? 'running' : startedMs > 0 ? 'exited' : 'created',
        ...{ pid: isRunning ? 1000 : 0, exitCode: isRunning ? 0 : (exit?.exitCode ?? 0), oomKilled: false, error: '' },
        ...{ startedAtMs: startedMs, finishedAtMs: finishedMs, health: healthOf(container) },
      },
      mounts: record.mounts.map(({ type, source, destination, mode, rw, propagation, imageId }) => ({
        ...{ type, destination, mode, rw, propagation, driver: type === 'volume' ? 'local' : '' },
        name: type === 'volume' || type === 'image' ? source : '',
        source:
          (type === 'volume' && (copies.get(source) ?? copies.groups.member(source))?.mountpoint) || imageId || source,
      })),
      endpoints: new Map(Object.entries(record.endpoints).map(([key, settings]) => [key, { settings, record: null }])),
      ...{ hasBeenStartedBefore: startedMs > 0, hasBeenManuallyStopped: container.isStopRequested },
      ...{ ports: [], execIds: [], lower: [], upper: '', work: '', sandboxKey: '', logPath: '', hostnamePath: '' },
      ...{ hostsPath: '', resolvConfPath: '', appArmorProfile: '', processLabel: '', mountLabel: '' },
    }
  }
}

function healthOf({ record, isHealthy, startedMs, behaviour, host }: Container): ContainerView['state']['health'] {
  const [test = 'NONE'] = record.config.Healthcheck?.Test ?? []
  if (test === 'NONE' || startedMs === 0) return null
  const isStarting = host.sim.clock.now() < startedMs + (behaviour.startMs ?? DEFAULT_START_MS)
  return { status: isHealthy ? 'healthy' : isStarting ? 'starting' : 'unhealthy', failingStreak: 0, log: [] }
}
