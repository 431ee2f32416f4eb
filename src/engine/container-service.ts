import type { Readable } from 'node:stream'
import { conflict, invalid, notFound, ShoalError, unimplemented } from '../common/index.js'
import type { NamedValue } from '../common/redact-output.js'
import type { StoreSettings } from '../common/rules/store-settings.js'
import type { Digest } from '../runtime/index.js'
import type { CreateContainerBody, EndpointSettings, HostConfig } from './api-types.js'
import { createAttachment } from './attach/attachment.js'
import { parseDetachKeys } from './attach/detach-keys.js'
import { attachUnlessExited, PendingAttachment } from './attach/pending-attachment.js'
import type { Container } from './container/container.js'
import { containerEvent } from './container/container-events.js'
import { aliasOf } from './container/link-spec.js'
import { readSecretValues } from './container/secret-env.js'
import { isRunningOrRestarting, notRunning } from './container/state-machine.js'
import type { EngineContext } from './context.js'
import type {
  Attachment,
  AttachOptions,
  ContainerService,
  ContainerView,
  ExecAttach,
  ExecConfig,
  ExecView,
  LocalLog,
  LogEntry,
  LogQuery,
  PathStat,
  StatsSample,
  StatsScope,
  WaitCondition,
} from './contract.js'
import { ContainerServers } from './databases/container-servers.js'
import { readStoreSettings } from './databases/persistence.js'
import { checkRunning, Execs } from './exec/exec.js'
import { killProcessTree } from './exec/kill-process-tree.js'
import { changesOf, exportTree, getArchive, putArchive, sizeOf, statPath } from './files/archive.js'
import { commitContainer } from './files/commit.js'
import { updateDockerFiles } from './files/dockerd-layout.js'
import { configureContainer } from './lifecycle/configure.js'
import { createContainer } from './lifecycle/create.js'
import { checkMigrated } from './lifecycle/migrate.js'
import { stopOptions } from './lifecycle/stop.js'
import { updateContainer } from './lifecycle/update.js'
import { checkName } from './lifecycle/validate.js'
import { waitFor } from './lifecycle/wait.js'
import { hasReadableLog, localLogOf, maxLogFiles } from './logs/drivers.js'
import { readLog } from './logs/reader.js'
import { connect, disconnect } from './network/endpoints.js'
import { refreshLinks, renameInLinks } from './network/links.js'
import { parseSignal } from './process/signals.js'
import { mergedUlimits } from './spec/ulimits.js'
import { readStats } from './stats/index.js'
import { processTable } from './stats/top.js'

/** Implements `ContainerService`: looks up the container and delegates the operation. */
export class Containers implements ContainerService {
  readonly #execs: Execs

  constructor(private readonly ctx: EngineContext) {
    this.#execs = new Execs(ctx)
  }

  /** Runs `work` on a container's files. If the container is removed meanwhile, any error of `work` becomes "No such container". */
  async #withRootfs<T>(reference: string, work: (container: Container) => Promise<T>): Promise<T> {
    const container = this.#find(reference)
    try {
      return await work(container)
    } catch (caught) {
      if (!container.lifecycle.state.isRemoved) throw caught
      throw notFound('noSuchContainer', `No such container: ${reference}`, { reference }, { cause: caught })
    }
  }

  #find(reference: string): Container {
    return this.ctx.registry.find(reference)
  }

  /** For calls that need the container's process. Clients can see its output before the start is recorded. */
  async #findAfterStart(reference: string): Promise<Container> {
    const container = this.#find(reference)
    await container.lifecycle.idle()
    return container
  }

  create(body: CreateContainerBody, options: Parameters<ContainerService['create']>[1]) {
    return createContainer(this.ctx, body, options)
  }

  checkMigrated(body: CreateContainerBody): Promise<void> {
    return checkMigrated(this.ctx, body)
  }

  async start(reference: string): Promise<void> {
    await this.#find(reference).lifecycle.request({ type: 'start' })
  }

  async configure(reference: string, host: HostConfig): Promise<void> {
    await configureContainer(this.ctx, this.#find(reference), host)
  }

  async stop(
    reference: string,
    options: { readonly signal?: string; readonly timeoutSeconds?: number } = {},
  ): Promise<void> {
    const container = this.#find(reference)
    await container.lifecycle.request({ type: 'stop', ...stopOptions(container, options) })
  }

  async restart(
    reference: string,
    options: { readonly signal?: string; readonly timeoutSeconds?: number } = {},
  ): Promise<void> {
    const container = this.#find(reference)
    await container.lifecycle.request({ type: 'restart', ...stopOptions(container, options) })
  }

  async kill(reference: string, signalName: string): Promise<void> {
    const container = this.#find(reference)
    const signal = parseSignal(signalName || 'SIGKILL')
    await container.lifecycle.request({ type: 'kill', signal, isStopSignal: signal === stopOptions(container).signal })
  }

  async pause(reference: string): Promise<void> {
    await this.#find(reference).lifecycle.request({ type: 'pause' })
  }

  async checkHealthEarly(reference: string): Promise<void> {
    await this.#find(reference).health?.probeEarly()
  }

  async unpause(reference: string): Promise<void> {
    await this.#find(reference).lifecycle.request({ type: 'unpause' })
  }

  async rename(reference: string, name: string): Promise<void> {
    const container = this.#find(reference)
    const newName = withNameError(() => checkName(name))
    await container.lifecycle.locked(async () => {
      const { record } = container
      const oldName = record.name
      if (newName === oldName)
        throw invalid('sameName', 'Renaming a container with the same name as its current name', { name })
      withNameError(() => this.ctx.registry.reserve(newName, container.id))
      try {
        record.name = newName
        if (container.isRunning) await this.ctx.networks.rename(container.id, newName)
        await this.ctx.store.put(record)
        await updateDockerFiles(this.ctx, container)
      } catch (caught) {
        record.name = oldName
        this.ctx.registry.release(newName, container.id)
        throw caught
      }
      this.ctx.registry.release(oldName, container.id)
      await renameInLinks(this.ctx, oldName, newName)
      containerEvent(this.ctx, container, 'rename', { oldName: `/${oldName}` })
    })
  }

  async update(reference: string, changes: HostConfig): Promise<{ readonly warnings: readonly string[] }> {
    return updateContainer(this.ctx, this.#find(reference), changes)
  }

  async remove(
    reference: string,
    options: { readonly force: boolean; readonly volumes: boolean; readonly link: boolean },
  ): Promise<void> {
    if (options.link) return this.#removeLink(reference)
    const container = this.#find(reference)
    if (options.force) this.ctx.logPlugins.cancelStart(container)
    await container.lifecycle.request({ type: 'remove', ...options })
  }

  /** Removes a link that is named as "container/alias". */
  async #removeLink(reference: string): Promise<void> {
    const [parent = '', alias] = reference.replace(/^\//, '').split('/')
    if (alias === undefined)
      throw conflict('defaultLink', 'Conflict, cannot remove the default link name of the container', { reference })
    if (!this.ctx.registry.has(parent))
      throw notFound('noSuchLink', `Could not get parent container for the link ${reference}`, { reference })
    const container = this.#find(parent)
    await container.lifecycle.locked(async () => {
      const { hostConfig } = container.record
      const rest = (hostConfig.Links ?? []).filter((link) => aliasOf(link) !== alias)
      if (rest.length === hostConfig.Links?.length)
        throw notFound('noSuchLink', `No such link: ${reference}`, { reference })
      hostConfig.Links = rest.length > 0 ? rest : null
      await this.ctx.store.put(container.record)
      await refreshLinks(this.ctx, [container])
    })
  }

  wait(reference: string, condition: WaitCondition, signal: AbortSignal) {
    return waitFor(this.#find(reference), condition, signal)
  }

  get(reference: string): ContainerView {
    const view = this.#find(reference).view()
    const Ulimits = mergedUlimits(view.hostConfig, this.ctx.options.defaultUlimits)
    return Ulimits.length > 0 ? { ...view, hostConfig: { ...view.hostConfig, Ulimits } } : view
  }

  list(): readonly ContainerView[] {
    return this.ctx.registry.all().map((c) => c.view())
  }

  userOfImage(id: Digest): { readonly container: string; readonly running: boolean } | null {
    const using = this.ctx.registry
      .all()
      .filter(({ record }) => record.image === id || record.mounts.some((m) => m.image?.id === id))
    const running = using.find((c) => isRunningOrRestarting(c.record))
    const container = (running ?? using[0])?.id ?? this.ctx.registry.claimants(id)[0]
    return container === undefined ? null : { container, running: running !== undefined }
  }

  async size(reference: string): Promise<{ readonly rw: number; readonly rootFs: number }> {
    return this.#withRootfs(reference, (c) => sizeOf(this.ctx, c))
  }

  async *logs(reference: string, query: LogQuery, signal: AbortSignal): AsyncGenerator<LogEntry> {
    const container = this.#find(reference)
    if (!hasReadableLog(container))
      throw unimplemented('unreadableLog', 'configured logging driver does not support reading', { id: container.id })
    const readFiles = (): AsyncGenerator<LogEntry> => this.#readLogFiles(container, query, signal)
    yield* container.record.pluginReadsLogs
      ? this.ctx.logPlugins.read(container, query, signal, readFiles)
      : readFiles()
  }

  localLog(reference: string): LocalLog | null {
    return localLogOf(this.#find(reference))
  }

  async *#readLogFiles(container: Container, query: LogQuery, signal: AbortSignal): AsyncGenerator<LogEntry> {
    const isWriting = (): boolean => isRunningOrRestarting(container.record)
    yield* readLog(
      { path: container.logPath, maxFiles: maxLogFiles(container) },
      query,
      {
        isWriting,
        onEnd: (listener) => {
          const offs = [container.lifecycle.ended.on(listener), container.lifecycle.removed.on(listener)]
          return () => {
            for (const off of offs) off()
          }
        },
      },
      { clock: this.ctx.clock, signal, logger: this.ctx.logger },
    )
  }

  async attach(reference: string, options: AttachOptions): Promise<Attachment> {
    const container = this.#find(reference)
    if (container.record.status === 'paused')
      throw conflict('paused', `container ${container.id} is paused, unpause the container before attach`)
    if (container.record.status === 'restarting')
      throw conflict('restarting', `container ${container.id} is restarting, wait until the container is running`)
    parseDetachKeys(options.detachKeys) // wrong keys are refused before the stream begins
    const { config } = container.record
    const tty = config.Tty === true
    const wantsStdin = options.stdin && config.OpenStdin === true
    const request = {
      stdin: wantsStdin,
      stdout: options.stdout,
      stderr: options.stderr && !tty,
      ...(options.lossless && { lossless: true }),
    }
    const attachedMs = this.ctx.clock.now()
    let pending: PendingAttachment | null = null
    let streams: Promise<Awaited<ReturnType<NonNullable<Container['live']>['attach']>> | null>
    if (!options.stream) streams = Promise.resolve(null)
    else if (container.live) streams = Promise.resolve(await attachUnlessExited(container.live, request))
    else {
      pending = new PendingAttachment(request)
      container.pendingAttachments.add(pending)
      streams = pending.streams
    }
    containerEvent(this.ctx, container, 'attach')
    return createAttachment({
      tty,
      wantsStdin,
      closesStdin: config.StdinOnce === true,
      detachKeys: options.detachKeys,
      streams,
      ...(options.logs && hasReadableLog(container)
        ? {
            before: this.logs(
              container.id,
              {
                stdout: options.stdout,
                stderr: options.stderr,
                follow: false,
                sinceMs: null,
                untilMs: attachedMs,
                tail: null,
              },
              new AbortController().signal,
            ),
          }
        : {}),
      onDetach: () => containerEvent(this.ctx, container, 'detach'),
      onClose: () => {
        if (!pending) return
        pending.cancel()
        container.pendingAttachments.delete(pending)
      },
    })
  }

  async resize(reference: string, width: number, height: number): Promise<void> {
    const container = await this.#findAfterStart(reference)
    if (!container.live) throw notRunning(container.id)
    // Without a terminal there is nothing to resize. dockerd accepts the call all the same.
    if (container.record.config.Tty) await container.live.resize(width, height)
    containerEvent(this.ctx, container, 'resize', { height: String(height), width: String(width) })
  }

  async secretValues(reference: string): Promise<NamedValue[]> {
    return readSecretValues((await this.#findAfterStart(reference)).record)
  }

  async storeSettings(reference: string): Promise<StoreSettings[] | null> {
    const container = await this.#findAfterStart(reference)
    checkRunning(container)
    return readStoreSettings(new ContainerServers(container, container.live!))
  }

  async top(reference: string, psArgs: string) {
    const container = await this.#findAfterStart(reference)
    // A paused container still has its processes.
    if (container.record.status !== 'paused') checkRunning(container)
    containerEvent(this.ctx, container, 'top')
    return processTable(container.live!.cgroup, psArgs)
  }

  async stats(reference: string, scope: StatsScope = 'all'): Promise<StatsSample> {
    return readStats(this.ctx, this.#find(reference), scope)
  }

  async changes(reference: string) {
    return this.#withRootfs(reference, (c) => changesOf(this.ctx, c))
  }

  async export(reference: string): Promise<Readable> {
    return this.#withRootfs(reference, (c) => exportTree(this.ctx, c))
  }

  async statPath(reference: string, path: string): Promise<PathStat> {
    return this.#withRootfs(reference, (c) => statPath(this.ctx, c, path))
  }

  async getArchive(reference: string, path: string) {
    return this.#withRootfs(reference, (c) => getArchive(this.ctx, c, path))
  }

  async putArchive(
    reference: string,
    path: string,
    tar: Readable,
    options: { readonly noOverwriteDirNonDir: boolean; readonly copyUidGid: boolean },
  ): Promise<void> {
    await this.#withRootfs(reference, (c) => putArchive(this.ctx, c, path, tar, options))
  }

  async execCreate(reference: string, config: ExecConfig): Promise<string> {
    return this.#execs.create(await this.#findAfterStart(reference), config)
  }

  async execStart(execId: string, attach: ExecAttach | null): Promise<Attachment | null> {
    return this.#execs.start(this.#execs.find(execId), attach)
  }

  async execResize(execId: string, width: number, height: number): Promise<void> {
    const exec = this.#execs.find(execId)
    if (!exec.handle || !exec.isRunning)
      throw conflict('execNotRunning', `exec ${execId} is not running`, { id: execId })
    if (exec.config.tty) await exec.handle.resize(width, height)
  }

  execCheckStart(execId: string): void {
    this.#execs.checkStart(this.#execs.find(execId))
  }

  async execKill(execId: string): Promise<void> {
    const { isRunning, handle } = this.#execs.find(execId)
    if (isRunning && handle) await killProcessTree(handle, this.ctx.clock)
  }

  execInspect(execId: string): ExecView {
    return this.#execs.find(execId).view()
  }

  async connect(reference: string, networkId: string, settings: EndpointSettings | null): Promise<void> {
    const container = this.#find(reference)
    await container.lifecycle.locked(() => connect(this.ctx, container, networkId, settings))
  }

  async disconnect(reference: string, networkId: string, force: boolean): Promise<void> {
    const container = this.#find(reference)
    await container.lifecycle.locked(() => disconnect(this.ctx, container, networkId, force))
  }

  async commit(reference: string, options: Parameters<ContainerService['commit']>[1]): Promise<Digest> {
    return commitContainer(this.ctx, this.#find(reference), options)
  }
}

/** Adds Docker's prefix to an error about a container's new name. */
function withNameError<T>(take: () => T): T {
  try {
    return take()
  } catch (caught) {
    const { kind, code, message, fields } = ShoalError.from(caught)
    throw new ShoalError(kind, code, `Error when allocating new name: ${message}`, fields, { cause: caught })
  }
}
