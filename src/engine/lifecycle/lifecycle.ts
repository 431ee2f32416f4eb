import { conflict, isKind, ShoalError } from '../../common/index.js'
import { VOLUME_HAS_WRITER } from '../../common/volume-writers.js'
import type { ExitRecord, LiveContainer } from '../../runtime/index.js'
import type { Container } from '../container/container.js'
import { containerEvent } from '../container/container-events.js'
import type { EngineContext } from '../context.js'
import { whileRunning } from '../exec/exec.js'
import { startHealth } from '../exec/health.js'
import { releaseShm } from '../mounts/shared-memory.js'
import { unmountAll } from '../mounts/volumes.js'
import { disconnectNetworks } from '../network/endpoints.js'
import { EXIT_START_FAILED, startError } from '../process/start-error.js'
import { connectPending, launch } from './launch.js'
import { autoRemove } from './removal.js'
import {
  decideRestart,
  policyOf,
  RESTART_DELAY_MIN_MS,
  type RestartDecision,
  WAIT_DELAY_MAX_MS,
} from './restart-policy.js'
import { cancelRestart, notModified, stopContainer } from './stop.js'

/**
 * Starts a container at a user's request, which resets the restart count. @throws notModified if it runs; conflict if
 * it is paused or being removed
 */
export async function startContainer(ctx: EngineContext, container: Container): Promise<void> {
  const start = container.locked(async () => {
    const { record } = container
    if (record.status === 'paused')
      throw conflict('paused', 'cannot start a paused container, try unpause instead', { id: container.id })
    if (record.status === 'running') throw notModified(`container ${container.id} is running already`)
    if (record.status === 'removing' || record.status === 'dead')
      throw conflict('removing', 'container is marked for removal and cannot be started', { id: container.id })
    cancelRestart(container)
    record.restartCount = 0
    record.hasBeenManuallyStopped = false
    await run(ctx, container)
  })
  await container.starting(start)
}

/** Called when a start has failed, before that is recorded. Returns whether it has scheduled another attempt. */
type Retry = (error: ShoalError) => boolean

/** Starts the process. The caller holds the lock, and has checked the state. */
const run = (ctx: EngineContext, container: Container, retry?: Retry): Promise<void> =>
  container.rootfsLock.run(() => runLocked(ctx, container, retry).finally(() => endLaunch(container)))

function endLaunch(container: Container): void {
  container.isLaunching = false
  container.created = null
}

async function runLocked(ctx: EngineContext, container: Container, retry?: Retry): Promise<void> {
  const { record } = container
  container.isStopRequested = false
  record.isStartAsked = false
  container.flushDieEvent() // the previous run's `die` must precede this run's network events
  let live: LiveContainer
  try {
    live = await launch(ctx, container)
  } catch (caught) {
    endLaunch(container)
    const error = startError(caught, record.path)
    record.exitCode = Number(error.fields.exitCode ?? EXIT_START_FAILED)
    record.error = error.message
    if (record.status === 'restarting') {
      record.status = 'exited'
      record.finishedAtMs = ctx.clock.now()
    }
    record.pid = 0
    const isRetried = retry?.(error) ?? false
    if (isRetried) record.status = 'restarting'
    await ctx.store.putState(record)
    for (const pending of container.pendingAttachments) pending.cancel()
    container.pendingAttachments.clear()
    // The caller gets the error. Waiters would only repeat it.
    container.ended.emit({ exitCode: record.exitCode, error: '' })
    if (isRetried) return
    if (record.hostConfig.AutoRemove && !container.isHeld) void autoRemove(ctx, container)
    throw error
  }
  record.status = 'running'
  record.pid = live.pid
  record.startedAtMs = live.startedAtMs
  record.exitCode = 0
  record.error = ''
  record.oomKilled = false
  delete record.isInterrupted
  record.hasBeenStartedBefore = true
  // The shim records that it runs. Only containers that restart after a power failure need an fsync now.
  await (policyOf(record).name === 'no' ? ctx.store.putNoSync(record) : ctx.store.putState(record))
  watch(ctx, container, live)
  await connectPending(container, live)
  containerEvent(ctx, container, 'start')
}

/** Monitors the process for exit and OOM, and starts its health check. */
export function watch(ctx: EngineContext, container: Container, live: LiveContainer): void {
  container.live = live
  live.onOom(() => {
    container.record.oomKilled = true
    containerEvent(ctx, container, 'oom')
  })
  container.health = startHealth(ctx, container, live)
  void live.exited.then((exit) =>
    container.lock
      .run(async () => {
        if (container.live === live && !container.isRemoved) await handleExit(ctx, container, exit)
      })
      .catch((caught) => {
        ctx.logger.error('failed to handle container exit', { containerId: container.id, error: String(caught) })
      }),
  )
}

/**
 * dockerd emits `die` last, some milliseconds after responding to a stop. Some versions of Compose crash if they
 * receive it before the response.
 */
const DIE_DELAY_MS = 10

/**
 * Handles the exit of the process. The lock is held until cleanup is complete, so that the container can be started
 * again. Waiters are notified as soon as the exit is on disk and ports and names are released. `later`: the caller
 * decides about a restart.
 */
export async function handleExit(
  ctx: EngineContext,
  container: Container,
  exit: ExitRecord,
  { later = false } = {},
): Promise<void> {
  const { record } = container
  container.beginExit()
  container.live = null
  ctx.logPlugins.disconnect(container)
  container.health?.stop()
  for (const exec of container.execs.values()) exec.onContainerExit()
  const ranMs = Math.max(0, exit.finishedAtMs - record.startedAtMs)
  record.pid = 0
  record.exitCode = exit.exitCode
  record.oomKilled = record.oomKilled || exit.oomKilled
  record.error = exit.error
  record.finishedAtMs = exit.finishedAtMs
  const decision =
    container.isHeld || later
      ? ({ restart: false } as const)
      : decideRestart({
          policy: policyOf(record),
          exitCode: exit.exitCode,
          restartCount: record.restartCount,
          isStopRequested: container.isStopRequested || ctx.isStopping(),
          ranMs,
          lastDelayMs: container.restartDelayMs,
        })
  record.status = decision.restart ? 'restarting' : 'exited'
  const willAutoRemove =
    !decision.restart && record.hostConfig.AutoRemove === true && !container.isHeld && !record.isStartAsked
  const recorded = attempt(ctx, container, 'record', () =>
    willAutoRemove ? ctx.store.putNoSync(record) : ctx.store.putState(record),
  )
  const shim = attempt(ctx, container, 'shim', () => ctx.runtime.delete(container.id, recorded))
  const networks = attempt(ctx, container, 'networks', () => disconnectNetworks(ctx, container))
  await Promise.all([
    recorded,
    networks,
    attempt(ctx, container, 'volumes', () => unmountAll(ctx, container, networks)),
    attempt(ctx, container, 'shared memory', () => releaseShm(ctx, container)),
  ])
  if (decision.restart) scheduleRestart(ctx, container, decision.delayMs)
  container.end({ exitCode: exit.exitCode, error: exit.error })
  const attributes = { exitCode: String(exit.exitCode), execDuration: String(Math.floor(ranMs / 1000)) }
  container.deferDieEvent(
    () => containerEvent(ctx, container, 'die', attributes),
    (emit) => ctx.clock.after(DIE_DELAY_MS, emit),
  )
  if (willAutoRemove) void autoRemove(ctx, container)
  await shim
}

/** Runs one cleanup step. A failure is only logged: the other steps must still run, and the exit must be reported. */
async function attempt(
  ctx: EngineContext,
  container: Container,
  step: string,
  run: () => Promise<unknown>,
): Promise<void> {
  try {
    await run()
  } catch (caught) {
    ctx.logger.error('failed to clean up container', {
      containerId: container.id,
      step,
      error: ShoalError.from(caught).message,
    })
  }
}

/**
 * Restarts the container after a delay. `waits`: the last attempt did not get as far as running it, so the next one
 * does not count as a restart.
 */
function scheduleRestart(ctx: EngineContext, container: Container, delayMs: number, { waits = false } = {}): void {
  container.restartDelayMs = delayMs
  container.restartTimer = ctx.clock.after(delayMs, () => {
    container.restartTimer = null
    void container.lock
      .run(async () => {
        if (container.record.status !== 'restarting' || ctx.isStopping() || container.isRemoved) return
        if (!waits) container.record.restartCount++
        await startByPolicy(ctx, container)
      })
      .catch((caught) => {
        ctx.logger.warn('failed to restart container', { containerId: container.id, error: String(caught) })
      })
  })
}

/** Starts a container that should run and does not, when the daemon starts. */
export async function startWithDaemon(ctx: EngineContext, container: Container, restartCount: number): Promise<void> {
  await container.lock.run(async () => {
    const { record } = container
    if (container.isRunning || container.restartTimer || container.isRemoved) return
    record.restartCount = restartCount
    record.hasBeenManuallyStopped = false
    await startByPolicy(ctx, container)
  })
}

/** Errors of a start that disappear once another container runs or has stopped, or the host has an address from DHCP or a VPN. */
const DEPENDENCY_ERRORS: ReadonlySet<string> = new Set([
  'joinNotRunning',
  'linkNotRunning',
  'noSuchHostAddress',
  VOLUME_HAS_WRITER,
])

/** Not retried: the container would take the port or address while its present owner is being restarted. */
const FINAL_ERRORS: ReadonlySet<string> = new Set(['portInUse', 'addressInUse'])

/**
 * Starts a container by its restart policy. It retries while a dependency is unavailable: a swarm network until a
 * manager responds, a container whose namespace it joins, the address of a published port, or a volume with another
 * writer. Other errors count like an exit,
 * since a file server or a log server may come up later than this host.
 */
async function startByPolicy(ctx: EngineContext, container: Container): Promise<void> {
  const { record } = container
  const lastMs = container.restartDelayMs
  const start = run(ctx, container, ({ kind, code }) => {
    if (ctx.isStopping() || FINAL_ERRORS.has(code)) return false
    const waits = kind === 'unavailable' || DEPENDENCY_ERRORS.has(code)
    const decision: RestartDecision = waits
      ? { restart: true, delayMs: Math.min(Math.max(lastMs * 2, RESTART_DELAY_MIN_MS), WAIT_DELAY_MAX_MS) }
      : decideRestart({
          policy: policyOf(record),
          exitCode: record.exitCode,
          restartCount: record.restartCount,
          isStopRequested: false,
          ranMs: 0,
          lastDelayMs: lastMs,
        })
    if (!decision.restart) return false
    const fields = { containerId: container.id, error: record.error }
    if (waits) ctx.logger.info('container is waiting for a dependency', fields)
    else ctx.logger.warn('failed to start container, retrying', fields)
    scheduleRestart(ctx, container, decision.delayMs, { waits })
    return true
  })
  await container.starting(start)
}

/** Stops the container if it runs, and starts it. If the daemon dies in between, the next one starts it. */
export async function restartContainer(
  ctx: EngineContext,
  container: Container,
  options: { readonly signal?: string; readonly timeoutSeconds?: number },
): Promise<void> {
  await container.held(async () => {
    if (container.isRunning || container.record.status === 'restarting') {
      // This is on disk before the stop, so that the next daemon starts the container if this one dies in between.
      await container.locked(async () => {
        container.record.isStartAsked = true
        await ctx.store.putNoSync(container.record)
      })
      await ignoreNotModified(stopContainer(ctx, container, { ...options, isManual: false }))
    }
    await ignoreNotModified(startContainer(ctx, container))
    containerEvent(ctx, container, 'restart')
  })
}

/** Ignores that the container is already in the desired state, by another request or by its own exit. */
const ignoreNotModified = (step: Promise<void>): Promise<void> =>
  step.catch((caught: unknown) => {
    if (!isKind(caught, 'notModified')) throw caught
  })

/** Pauses or resumes a container. @throws conflict `notRunning`, `paused`, `notPaused` */
export async function pauseContainer(ctx: EngineContext, container: Container, pause: boolean): Promise<void> {
  await container.locked(async () => {
    const { record, live } = container
    if (!pause && record.status !== 'paused') throw conflict('notPaused', `Container ${container.id} is not paused`)
    if (!live || !container.isRunning) throw conflict('notRunning', `container ${container.id} is not running`)
    if (pause && record.status === 'paused') throw conflict('paused', `Container ${container.id} is already paused`)
    await whileRunning(container, pause ? live.pause() : live.resume())
    record.status = pause ? 'paused' : 'running'
    await ctx.store.putNoSync(record)
    container.health?.setPaused(pause)
    containerEvent(ctx, container, pause ? 'pause' : 'unpause')
  })
}
