// A container's life cycle as a pure function (docs/internals/engine.md, "States"). lifecycle.ts performs its effects.
import { conflict, internal, notFound, ShoalError, unavailable } from '../../common/index.js'
import type { ExitRecord, LiveContainer } from '../../runtime/index.js'
import type { ContainerStatus } from '../api-types.js'
import { SIGKILL } from '../process/signals.js'
import { EXIT_START_FAILED } from '../process/start-error.js'
import type { RunState, StoredState } from './record.js'
import { decideRestart, decideRetry, type RestartPolicy, startsWithDaemon } from './restart-policy.js'

/** How long a process may take to end after SIGKILL, in ms. Only one that is stuck in the kernel takes longer. */
const KILL_TIMEOUT_MS = 10_000

/** What was last asked for, and so what follows an exit. With `run`, the restart policy decides. */
type Intent = 'run' | 'stop' | 'restart' | 'remove'

export interface State extends RunState {
  readonly intent: Intent
  /** The requests that wait for an exit, a start or the removal. */
  readonly pending: readonly Pending[]
  /** During the cleanup after an exit: the state that clients still see, since its ports and names are in use. */
  readonly exiting: RunState | null
  readonly backoffMs: number
  /** An exit is followed by a start only while the daemon is `running`. */
  readonly daemon: 'recovering' | 'running' | 'stopping' | 'hostStopping'
  readonly isRemoved: boolean
}

/** What a step reads besides the state. */
export interface Facts {
  readonly id: string
  readonly name: string
  readonly policy: RestartPolicy
  readonly autoRemove: boolean
  readonly nowMs: number
}

export interface StopOptions {
  /** An invalid signal is an error only if there is something to stop. */
  readonly signal: number | ShoalError
  /** Until SIGKILL. Negative: never. */
  readonly timeoutMs: number
}

export type Request =
  | { readonly type: 'start' | 'pause' | 'unpause' }
  | ({ readonly type: 'stop' | 'restart' | 'resumeRestart' } & StopOptions)
  | { readonly type: 'kill'; readonly signal: number; readonly isStopSignal: boolean }
  | { readonly type: 'remove'; readonly force: boolean; readonly volumes: boolean }
  | { readonly type: 'shutdown'; readonly stop: StopOptions | null; readonly isHostShuttingDown: boolean }

type Pending = Request & { readonly id: number; readonly hasSentKill?: boolean }
type Process = Pick<LiveContainer, 'pid' | 'startedAtMs' | 'isPaused'>

type Failure =
  | { readonly type: 'startFailed' | 'removalFailed' }
  | { readonly type: 'requestFailed'; readonly request: Pending; readonly before: State }

export type Event =
  | { readonly type: 'request' | 'pauseChanged'; readonly request: Pending }
  | { readonly type: 'signalled'; readonly request: Pending; readonly timeoutMs: number }
  | { readonly type: 'stopTimeout' | 'killTimeout'; readonly id: number }
  | { readonly type: 'started' | 'adopted'; readonly process: Process }
  | { readonly type: 'exited'; readonly exit: ExitRecord }
  | { readonly type: 'foundStopped'; readonly exit: ExitRecord | null }
  | { readonly type: 'backoffElapsed' | 'daemonStarted'; readonly countsAsRestart: boolean }
  | { readonly type: 'oom' | 'cleanedUp' | 'stopped' | 'removed' | 'layersLost' }
  | { readonly type: 'frozen' | 'thawed' }
  | (Failure & { readonly error: ShoalError })

export type Effect =
  | { readonly type: 'launch' | 'monitor' | 'pause' | 'resume' | 'thaw' | 'stopHealth' | 'cancelAttachments' }
  | { readonly type: 'deleteShim' | 'cancelTimers' | 'suspendTimers' | 'resumeTimers' | 'remove' | 'unregister' }
  | { readonly type: 'store' | 'cleanUp'; readonly sync: boolean }
  | { readonly type: 'signal'; readonly signal: number }
  | { readonly type: 'timer'; readonly delayMs: number; readonly event: Event }
  | { readonly type: 'publish'; readonly action: string; readonly attributes?: Record<string, string> }
  | { readonly type: 'notify'; readonly of: 'ended' | 'removed'; readonly exitCode: number; readonly error: string }
  | { readonly type: 'reply'; readonly id: number; readonly error: ShoalError | null }
  | { readonly type: 'log'; readonly level: 'info' | 'warn' | 'error'; readonly message: string }

export interface Transition {
  readonly state: State
  /** Performed in order. */
  readonly effects: readonly Effect[]
  /** Follows the effects, before any other event. `launch` is followed by `started`. */
  readonly next?: Event
  /** Follows the first effect that fails. Without it, a failure is logged and the other effects are performed. */
  readonly onFailure?: Failure
}

export const isRunning = ({ status }: RunState): boolean => status === 'running' || status === 'paused'
export const isRunningOrRestarting = (state: RunState): boolean => isRunning(state) || state.status === 'restarting'

/** Older versions can set both fields of the intent. The stop is then the later request. */
export function loadState(stored: StoredState): State {
  const intent = stored.hasBeenManuallyStopped ? 'stop' : stored.isStartAsked ? 'restart' : 'run'
  return { intent, pending: [], exiting: null, backoffMs: 0, daemon: 'running', isRemoved: false, ...runState(stored) }
}

/** A removal is stored as a stop until the status is `removing`. */
export const storedState = (state: State): StoredState => ({
  hasBeenManuallyStopped: state.intent === 'stop' || state.intent === 'remove',
  isStartAsked: state.intent === 'restart',
  ...runState(state),
})

function runState(from: RunState): RunState {
  const { status, pid, exitCode, oomKilled, error, startedAtMs, finishedAtMs } = from
  const { isInterrupted, restartCount, hasBeenStartedBefore, removesVolumes } = from
  const history = { isInterrupted, restartCount, hasBeenStartedBefore, removesVolumes }
  const oom = { oomKilled, oomBelowLimit: (oomKilled && from.oomBelowLimit) || undefined }
  return { status, pid, exitCode, ...oom, error, startedAtMs, finishedAtMs, ...history }
}

export function step(state: State, event: Event, facts: Facts): Transition {
  if (state.isRemoved && event.type !== 'request') return to(state)
  switch (event.type) {
    case 'request':
      return onRequest(state, event.request, facts)
    case 'requestFailed':
      return to(event.before, STORE, reply(event.request, event.error))
    case 'pauseChanged': {
      const { request } = event
      const status = request.type === 'pause' ? 'paused' : 'running'
      return to({ ...state, status }, STORE, publish(request.type), reply(request))
    }
    case 'signalled':
      return onSignalled(state, event.request, event.timeoutMs)
    case 'stopTimeout':
    case 'killTimeout':
      return onTimeout(state, event.id, facts)
    case 'started':
      return onStarted(state, event.process, facts)
    case 'startFailed':
      return onStartFailed(state, event.error, facts)
    // A snapshot freezes the container at any time, also between the effects of another event. So these change no state.
    case 'frozen':
      return to(state, { type: 'suspendTimers' })
    case 'thawed':
      return to(state, { type: 'resumeTimers' })
    case 'oom':
      return to({ ...state, oomKilled: true }, publish('oom'))
    case 'exited':
      return onExit(state, event.exit, facts)
    case 'cleanedUp':
      return onCleanedUp(state, facts)
    case 'stopped':
      return onStopped(state, facts)
    case 'backoffElapsed':
      if (state.status !== 'restarting' || state.daemon !== 'running') return to(state)
      return launch({ ...state, restartCount: state.restartCount + Number(event.countsAsRestart) })
    case 'removed': {
      const notice = notify('removed', state, state.startedAtMs > 0 ? state.error : '')
      return replyToAll({ ...state, isRemoved: true }, null, { type: 'unregister' }, publish('destroy'), notice)
    }
    case 'removalFailed':
      // It may be partly removed, so only another removal is allowed.
      return replyToAll({ ...state, status: 'dead' }, event.error, log('error', 'failed to remove container'))
    case 'layersLost':
      return to(state.status === 'removing' ? state : { ...state, status: 'dead' })
    case 'adopted': {
      if (state.status === 'removing') return remove(state, facts)
      // Another pid: the last daemon had carried out a start, and not recorded it.
      const known = state.pid === event.process.pid ? state : { ...state, ...NEW_RUN }
      return to(withProcess(known, event.process), { type: 'monitor' }, STORE)
    }
    case 'foundStopped':
      return onFoundStopped({ ...state, daemon: 'recovering' }, event.exit, facts)
    case 'daemonStarted': {
      if (!shouldStartWithDaemon(state, facts.policy)) return to(state)
      const isRestart = state.intent === 'restart'
      const restartCount = event.countsAsRestart ? state.restartCount + 1 : isRestart ? state.restartCount : 0
      return launch({ ...state, restartCount, intent: isRestart ? 'restart' : 'run' })
    }
  }
}

function onRequest(state: State, request: Pending, facts: Facts): Transition {
  const error = refusal(state, request, facts)
  if (error || state.isRemoved) return to(state, reply(request, error))
  const onFailure: Failure = { type: 'requestFailed', request, before: state }
  const waiting: State = { ...state, pending: [...state.pending, request] }
  /** Stores the intent, and then signals the process or cancels the next start. Nothing replaces a removal. */
  const stop = (intent: Intent, { signal, timeoutMs }: StopOptions, from: State = state): Transition => {
    if (typeof signal !== 'number') return to(from, reply(request, signal))
    const asked: State = { ...from, intent: state.intent === 'remove' ? 'remove' : intent }
    if (isRunning(state))
      return {
        ...to(asked, STORE, { type: 'signal', signal }),
        next: { type: 'signalled', request, timeoutMs },
        onFailure,
      }
    const effects = [SYNC, CANCEL_TIMERS, notify('ended', state), ...(intent === 'restart' ? [] : [reply(request)])]
    const { pending } = intent === 'restart' ? waiting : state
    return { state: { ...asked, status: 'exited', pending }, effects, next: { type: 'stopped' }, onFailure }
  }
  switch (request.type) {
    case 'start':
      return launchByRequest(waiting)
    case 'stop':
      return stop('stop', request)
    case 'restart':
      return isRunningOrRestarting(state) ? stop('restart', request) : launchByRequest(waiting)
    case 'resumeRestart':
      return isRunning(state) && state.intent === 'restart' ? stop('restart', request) : to(state, reply(request))
    case 'kill': {
      const { signal } = request
      // As with dockerd, a kill shortens a restart that a client is waiting for.
      const intent = state.pending.some((p) => p.type === 'restart') ? state.intent : 'stop'
      if (signal === SIGKILL || request.isStopSignal) return stop(intent, { signal, timeoutMs: KILL_TIMEOUT_MS })
      if (!isRunning(state)) return to(state, reply(request))
      return { ...to(state, { type: 'signal', signal }, reply(request)), onFailure }
    }
    case 'pause':
    case 'unpause': {
      const type = request.type === 'pause' ? 'pause' : 'resume'
      return { ...to(state, { type }), next: { type: 'pauseChanged', request }, onFailure }
    }
    case 'remove':
      return isRunning(state) ? stop('remove', { signal: SIGKILL, timeoutMs: KILL_TIMEOUT_MS }) : remove(waiting, facts)
    case 'shutdown': {
      if (!request.stop || !isRunning(state))
        return to({ ...state, daemon: 'stopping' }, { type: 'stopHealth' }, reply(request))
      const daemon = request.isHostShuttingDown ? 'hostStopping' : 'stopping'
      const stopping = stop(state.intent, request.stop, { ...state, daemon, isInterrupted: true })
      const effects = stopping.effects.filter((effect) => effect !== STORE) // the intent is the same
      return { ...stopping, effects: [{ type: 'stopHealth' }, ...effects], onFailure: undefined }
    }
  }
}

function refusal(state: State, request: Request, { id, name }: Facts): ShoalError | null {
  const { status, intent } = state
  if (state.isRemoved) return request.type === 'remove' || request.type === 'shutdown' ? null : noSuchContainer(id)
  switch (request.type) {
    case 'start':
    case 'restart':
      if (request.type === 'start' && status === 'paused')
        return conflict('paused', 'cannot start a paused container, try unpause instead', { id })
      if (request.type === 'start' && status === 'running') return notModified(`container ${id} is running already`)
      if (intent === 'remove' || status === 'dead') return markedForRemoval(id)
      if (state.daemon === 'running') return null
      return unavailable('shuttingDown', `cannot start container ${id}: the daemon is shutting down`, { id })
    case 'stop':
      if (typeof request.signal !== 'number') return request.signal
      if (isRunningOrRestarting(state) || (status === 'exited' && intent === 'restart')) return null
      return notModified(`container ${id} is not running`)
    case 'kill':
      return isRunningOrRestarting(state) ? null : notRunning(id)
    case 'pause':
      // A process that is frozen after SIGKILL would not exit.
      if (!isRunning(state) || state.pending.some((p) => p.hasSentKill)) return notRunning(id)
      return status === 'paused' ? conflict('paused', `Container ${id} is already paused`) : null
    case 'unpause':
      return status === 'paused' ? null : conflict('notPaused', `Container ${id} is not paused`)
    case 'remove':
      return isRunningOrRestarting(state) && !request.force ? cannotRemove(id, name, 'it was started just now') : null
    default:
      return null
  }
}

/** The refusals that do not wait for earlier events. */
export function immediateRefusal(state: State, request: Request, { id, name }: Facts): ShoalError | null {
  const { status } = state
  if (request.type !== 'remove') return null
  if (status === 'removing') return conflict('removing', `removal of container ${id} is already in progress`, { id })
  if (request.force || !isRunningOrRestarting(state)) return null
  if (status === 'paused') return cannotRemove(id, name, 'container is paused and must be unpaused first')
  return cannotRemove(id, name, `container is ${status}: stop the container before removing or force remove`)
}

/** A paused process has to run to handle its signal. Like dockerd, a kill waits for the exit only after SIGKILL. */
function onSignalled(state: State, request: Pending, timeoutMs: number): Transition {
  if (state.status === 'paused')
    return {
      ...to({ ...state, status: 'running' }, { type: 'thaw' }),
      next: { type: 'signalled', request, timeoutMs },
      onFailure: { type: 'requestFailed', request, before: withdraw(state, request) },
    }
  if (request.type === 'kill' && request.signal !== SIGKILL) return to(state, reply(request))
  const hasSentKill = request.hasSentKill || !isGracefulStop(request)
  const event: Event = { type: hasSentKill ? 'killTimeout' : 'stopTimeout', id: request.id }
  const effects: Effect[] = timeoutMs < 0 ? [] : [{ type: 'timer', delayMs: timeoutMs, event }]
  return to({ ...state, pending: [...state.pending, { ...request, hasSentKill }] }, ...effects)
}

/** A restart or removal that fails after its signal was sent is not carried out later. */
const withdraw = (state: State, { type }: Request): State =>
  state.intent === type && !state.pending.some((p) => p.type === type) ? { ...state, intent: 'stop' } : state

function onTimeout(state: State, requestId: number, { id }: Facts): Transition {
  const request = state.pending.find((p) => p.id === requestId)
  if (!request) return to(state)
  const pending = state.pending.filter((p) => p !== request)
  if (!request.hasSentKill) {
    const next: Event = { type: 'signalled', request: { ...request, hasSentKill: true }, timeoutMs: KILL_TIMEOUT_MS }
    return { ...to({ ...state, pending }, { type: 'signal', signal: SIGKILL }), next }
  }
  const verb = isGracefulStop(request) ? 'stop' : 'kill'
  const message = `cannot ${verb} container ${id}: it did not exit ${KILL_TIMEOUT_MS} ms after SIGKILL`
  return to(withdraw({ ...state, pending }, request), STORE, reply(request, internal('killTimeout', message, { id })))
}

function launch(state: State): Transition {
  return { ...to(state, CANCEL_TIMERS, { type: 'launch' }), onFailure: { type: 'startFailed' } }
}

const launchByRequest = (state: State): Transition => launch({ ...state, restartCount: 0, backoffMs: 0 })

const NEW_RUN = { intent: 'run', exitCode: 0, error: '', oomKilled: false, isInterrupted: undefined } as const

function withProcess(state: State, { pid, startedAtMs, isPaused }: Process): State {
  return { ...state, status: isPaused ? 'paused' : 'running', pid, startedAtMs, hasBeenStartedBefore: true }
}

function onStarted(state: State, process: Process, { policy }: Facts): Transition {
  // The shim records that it runs. Only containers that restart after a power failure need an fsync now.
  const store = policy.name === 'no' ? STORE : SYNC
  const events = ['start', ...state.pending.filter(isRestart).map(() => 'restart')].map(publish)
  return replyToAll(withProcess({ ...state, ...NEW_RUN }, process), null, store, { type: 'monitor' }, ...events)
}

/** A start that a client is waiting for is not retried. */
function onStartFailed(before: State, error: ShoalError, { policy, nowMs }: Facts): Transition {
  const state: State = {
    ...before,
    ...(before.status === 'restarting' ? { status: 'exited', finishedAtMs: nowMs } : {}),
    intent: before.intent === 'restart' ? 'run' : before.intent,
    exitCode: Number(error.fields.exitCode ?? EXIT_START_FAILED),
    error: error.message,
  }
  // The client gets the error. Waiters would only repeat it.
  const effects: Effect[] = [SYNC, { type: 'cancelAttachments' }, notify('ended', state, '')]
  if (state.pending.length === 0) {
    const retry = decideRetry(error, { ...state, policy, lastDelayMs: state.backoffMs })
    if (retry.restart) {
      const line = retry.isWaiting
        ? log('info', 'container is waiting for a dependency')
        : log('warn', 'failed to start container, retrying')
      const timer = backoff(retry.delayMs, !retry.isWaiting)
      return to({ ...state, status: 'restarting', backoffMs: retry.delayMs }, ...effects, line, timer)
    }
    effects.push(log('error', 'failed to restart container'))
  }
  return { ...replyToAll(state, error, ...effects), next: { type: 'stopped' } }
}

/** Every run ends here, and goes on with `cleanedUp` and `stopped`. */
function onExit(before: State, exit: ExitRecord, facts: Facts): Transition {
  const { policy } = facts
  const { exitCode, error, finishedAtMs } = exit
  const ended: State = {
    ...before,
    pid: 0,
    exitCode,
    error,
    finishedAtMs,
    oomKilled: before.oomKilled || exit.oomKilled,
    oomBelowLimit: exit.oomBelowLimit,
  }
  const isStopRequested = before.intent !== 'run' || before.daemon !== 'running'
  const decision = decideRestart({
    ...ended,
    policy,
    isStopRequested,
    ranMs: ranMs(ended),
    lastDelayMs: ended.backoffMs,
  })
  const status: ContainerStatus = decision.restart ? 'restarting' : before.status === 'dead' ? 'dead' : 'exited'
  // An on-failure container that was stopped by the host's shutdown starts again at boot, whatever its exit code.
  const startsAtBoot = before.daemon === 'hostStopping' && before.intent === 'run' && policy.name === 'on-failure'
  const intent = startsAtBoot ? 'restart' : before.intent
  const state: State = { ...ended, status, intent, exiting: before, backoffMs: decision.restart ? decision.delayMs : 0 }
  const cleanUp: Effect = { type: 'cleanUp', sync: !shouldRemove(state, facts) }
  return { ...to(state, CANCEL_TIMERS, cleanUp), next: { type: 'cleanedUp' } }
}

/** The exit is on disk, and ports and names are released. Clients do not wait for the shim. */
function onCleanedUp(state: State, { id }: Facts): Transition {
  const attributes = { exitCode: String(state.exitCode), execDuration: String(Math.floor(ranMs(state) / 1000)) }
  const effects: Effect[] = [{ type: 'publish', action: 'die', attributes }, notify('ended', state)]
  const pending: Pending[] = []
  for (const request of state.pending) {
    if (isGracefulStop(request)) effects.push(publish('stop'))
    const error = isRestart(request) ? restartError(state, id) : null
    if (request.type === 'remove' || (isRestart(request) && !error)) pending.push(request)
    else effects.push(reply(request, error))
  }
  if (state.status === 'restarting') effects.push(backoff(state.backoffMs, true))
  return { ...to({ ...state, exiting: null, pending }, ...effects, { type: 'deleteShim' }), next: { type: 'stopped' } }
}

function restartError({ intent, daemon }: State, id: string): ShoalError | null {
  if (intent === 'remove') return markedForRemoval(id)
  if (intent !== 'restart') return conflict('stopped', `container ${id} was stopped by a later request`, { id })
  if (daemon === 'running') return null
  return unavailable('shuttingDown', `the daemon is shutting down: container ${id} starts when it is back`, { id })
}

/** Nothing of the last run is left, so the intent can be carried out. */
function onStopped(before: State, facts: Facts): Transition {
  const state: State = before.daemon === 'recovering' ? { ...before, daemon: 'running' } : before
  if (shouldRemove(state, facts)) return remove(state, facts)
  return state.intent === 'restart' && before.daemon === 'running' ? launchByRequest(state) : to(state)
}

const shouldRemove = ({ intent, status }: State, { autoRemove }: Facts): boolean =>
  intent === 'remove' || (autoRemove && intent !== 'restart' && status !== 'restarting')

/** The status is stored first, so that the next daemon finishes a removal that a crash interrupts. */
function remove(state: State, { autoRemove }: Facts): Transition {
  const removesVolumes =
    state.pending.length > 0
      ? state.pending.some((p) => p.type === 'remove' && p.volumes)
      : (state.removesVolumes ?? autoRemove)
  return {
    ...to({ ...state, status: 'removing', intent: 'remove', removesVolumes }, CANCEL_TIMERS, STORE, { type: 'remove' }),
    next: { type: 'removed' },
    onFailure: { type: 'removalFailed' },
  }
}

/** A new daemon has found no process. `exit` is the shim's record. */
function onFoundStopped(state: State, exit: ExitRecord | null, facts: Facts): Transition {
  if (state.status === 'removing') return remove(state, facts)
  if (isRunning(state)) {
    if (exit) return onExit(state, exit, facts)
    // Without a trace of a shim, the host went down while it ran.
    const lost = { exitCode: 255, signal: 0, oomKilled: false, error: '', finishedAtMs: facts.nowMs }
    return onExit({ ...state, isInterrupted: true }, lost, facts)
  }
  if (exit && exit.finishedAtMs !== state.finishedAtMs) {
    // Not even the start of this run was recorded.
    const startedAtMs = state.startedAtMs || facts.nowMs
    return onExit({ ...state, ...NEW_RUN, startedAtMs, hasBeenStartedBefore: true }, exit, facts)
  }
  const effects: Effect[] = exit ? [{ type: 'deleteShim' }] : []
  if (state.status === 'created' || state.status === 'dead') return to({ ...state, daemon: 'running' }, ...effects)
  // Between two runs, the next one was already decided.
  const intent = state.status === 'restarting' && state.intent === 'run' ? 'restart' : state.intent
  return { state: { ...state, status: 'exited', intent }, effects, next: { type: 'stopped' } }
}

export function shouldStartWithDaemon(state: State, policy: RestartPolicy): boolean {
  if (state.status !== 'exited' || state.daemon !== 'running') return false
  return state.intent === 'restart' || startsWithDaemon({ ...storedState(state), policy })
}

const isRestart = ({ type }: Request): boolean => type === 'restart' || type === 'resumeRestart'
const isGracefulStop = ({ type }: Request): boolean => type !== 'kill' && type !== 'remove'
const ranMs = (state: State): number => Math.max(0, state.finishedAtMs - state.startedAtMs)

const STORE: Effect = { type: 'store', sync: false }
const SYNC: Effect = { type: 'store', sync: true }
const CANCEL_TIMERS: Effect = { type: 'cancelTimers' }
const to = (state: State, ...effects: Effect[]): Transition => ({ state, effects })
const publish = (action: string): Effect => ({ type: 'publish', action })
const log = (level: 'info' | 'warn' | 'error', message: string): Effect => ({ type: 'log', level, message })
const reply = ({ id }: Pending, error: ShoalError | null = null): Effect => ({ type: 'reply', id, error })
const replyToAll = (state: State, error: ShoalError | null, ...first: Effect[]): Transition =>
  to({ ...state, pending: [] }, ...first, ...state.pending.map((request) => reply(request, error)))

function notify(of: 'ended' | 'removed', state: State, error: string = state.error): Effect {
  return { type: 'notify', of, exitCode: state.exitCode, error }
}

function backoff(delayMs: number, countsAsRestart: boolean): Effect {
  return { type: 'timer', delayMs, event: { type: 'backoffElapsed', countsAsRestart } }
}

export const noSuchContainer = (id: string): ShoalError =>
  notFound('noSuchContainer', `No such container: ${id}`, { reference: id })
export const notRunning = (id: string): ShoalError => conflict('notRunning', `container ${id} is not running`, { id })
const notModified = (message: string): ShoalError => new ShoalError('notModified', 'notModified', message)
const markedForRemoval = (id: string): ShoalError =>
  conflict('removing', 'container is marked for removal and cannot be started', { id })
const cannotRemove = (id: string, name: string, why: string): ShoalError =>
  conflict('running', `cannot remove container "${name}": ${why}`, { id })
