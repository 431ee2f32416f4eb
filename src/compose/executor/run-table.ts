// What a command knows about the runs of a project's containers. docs/internals/compose.md draws the states.
import { LABEL } from '../labels.js'

/** The details of a container from the Engine API. */
export interface InspectedContainer {
  readonly Name: string
  readonly Config: { readonly Labels?: Row['labels'] | null; readonly Tty: boolean }
  readonly State: {
    readonly Status: string
    readonly ExitCode: number
    readonly StartedAt?: string
    readonly FinishedAt?: string
    readonly Health?: { readonly Status: string }
  }
}

/** An event about a container from the Engine API. */
export interface ContainerEvent {
  readonly Action: string
  readonly timeNano: number
  readonly Actor: { readonly ID: string; readonly Attributes: Row['labels'] }
}

/** The end of a run. `code` is null if the daemon reported none. `order` sorts the exits of all containers. */
export interface RunExit {
  readonly code: number | null
  readonly order: number
}

/** One container. Times are by the daemon's clock. */
export interface Row {
  readonly id: string
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  /** According to the events. The exit of a run that this command has `replaced` by a restart does not count. */
  readonly run: 'none' | 'running' | 'replaced' | 'removed'
  /** From an inspection that was requested after the last event. Null until there is one. */
  readonly state: InspectedContainer['State'] | null
  /** Changes whenever an inspection in progress becomes outdated. */
  readonly version: number
  readonly starts: number
  /** The last start. Later ones arrive as events. Null if the container may have started before the subscription. */
  readonly startedMs: number | null
  readonly endedMs: number
  /** The first exit, the first failure and the last exit. */
  readonly exits: readonly RunExit[]
  /** Whether this command has asked for a start. */
  readonly isRequested: boolean
}

export interface RunTable {
  readonly rows: ReadonlyMap<string, Row>
  /** `complete`: the containers were listed, and no event has been missed since. */
  readonly coverage: 'partial' | 'complete' | 'lost'
  readonly version: number
}

export type Input =
  | { readonly type: 'listed' | 'refresh'; readonly ids: readonly string[] }
  | { readonly type: 'event'; readonly event: ContainerEvent }
  | { readonly type: 'inspected'; readonly row: Row; readonly found: InspectedContainer | null }
  | { readonly type: 'start' | 'restart'; readonly id: string }
  | { readonly type: 'lost' }

/** The states in which a container can be stopped. */
export const UP: readonly string[] = ['running', 'paused', 'restarting']
export const EMPTY_TABLE: RunTable = { rows: new Map(), coverage: 'partial', version: 0 }

const NEW_ROW = { labels: {}, run: 'none', starts: 0, endedMs: 0, isRequested: false } as const
const STATE_EVENTS = /^(start|die|stop|destroy|pause|unpause|rename|health_status)/
const NOT_FOUND = { Status: 'removed', ExitCode: -1 }

/** The only function that changes the table. */
export function update(table: RunTable, input: Input): RunTable {
  const version = table.version + 1
  const startedMs = table.coverage === 'complete' ? 0 : null
  const outdated = (id: string): Row => {
    const row = table.rows.get(id) ?? { ...NEW_ROW, id, name: id.slice(0, 12), startedMs, exits: [] }
    return { ...row, version, state: row.run === 'removed' ? NOT_FOUND : null }
  }
  const put = (changed: readonly Row[], coverage = table.coverage): RunTable => {
    const rows = new Map(table.rows)
    for (const row of changed) rows.set(row.id, row)
    return { rows, coverage, version }
  }
  switch (input.type) {
    case 'listed':
      return put(input.ids.map(outdated), table.coverage === 'lost' ? 'lost' : 'complete')
    case 'refresh':
      return put(input.ids.map(outdated))
    case 'lost':
      return { rows: new Map(), coverage: 'lost', version }
    case 'start':
    case 'restart': {
      if (table.coverage !== 'complete') return table
      const row = outdated(input.id)
      const run = input.type === 'restart' && row.run === 'running' ? 'replaced' : row.run
      return put([{ ...row, run, exits: [], isRequested: true }])
    }
    case 'inspected': {
      const row = table.rows.get(input.row.id)
      return row?.version === input.row.version ? put([afterInspection(row, input.found)]) : table
    }
    case 'event': {
      const { ID, Attributes } = input.event.Actor
      const isOwn = table.rows.has(ID) || (LABEL.hash in Attributes && Attributes[LABEL.isOneOff] !== 'True')
      return isOwn && STATE_EVENTS.test(input.event.Action) ? put([afterEvent(outdated(ID), input.event)]) : table
    }
  }
}

function afterEvent(before: Row, { Action, Actor: { Attributes }, timeNano }: ContainerEvent): Row {
  const row = { ...before, name: Attributes.name ?? before.name, labels: Attributes }
  const timeMs = timeNano / 1e6
  if (Action === 'start') return { ...row, run: 'running', starts: row.starts + 1, startedMs: Math.ceil(timeMs) }
  const ended = (code: number | null): Row => {
    if (row.run !== 'running') return row.run === 'replaced' ? { ...row, run: 'none', endedMs: timeMs } : row
    const kept = row.exits.filter((e, i, all) => i === 0 || e === all.find((first) => first.code !== 0))
    return { ...row, run: 'none', endedMs: timeMs, exits: [...kept, { code, order: row.version }] }
  }
  if (Action === 'destroy') return { ...ended(null), run: 'removed', state: NOT_FOUND }
  return Action === 'die' ? ended(/^\d+$/.test(Attributes.exitCode ?? '') ? Number(Attributes.exitCode) : null) : row
}

function afterInspection(before: Row, found: InspectedContainer | null): Row {
  if (!found) return { ...before, state: NOT_FOUND, run: before.startedMs === null ? 'removed' : before.run }
  const state = found.State
  const row = { ...before, name: found.Name.slice(1), labels: found.Config.Labels ?? {}, state }
  if (row.startedMs !== null) return row
  const run = hasProcess(state.Status) ? 'running' : 'none'
  return { ...row, run, startedMs: msOf(state.StartedAt), endedMs: msOf(state.FinishedAt) }
}

const msOf = (time = ''): number => Math.max(0, Date.parse(time) || 0)
const hasProcess = (status: string): boolean => status === 'running' || status === 'paused'

export const serviceOf = (row: Row): string => row.labels[LABEL.service] ?? ''

/** Whether the row can be judged. An inspection can show an exit before the events of that run have arrived. */
export function isCurrent({ run, state, startedMs }: Row): boolean {
  if (!state || state === NOT_FOUND) return run === 'removed'
  return hasProcess(state.Status) || (run === 'none' && msOf(state.StartedAt) <= (startedMs ?? 0))
}

/** Whether the container does not run, and its restart policy will not start it. */
export const isStopped = (row: Row): boolean => isCurrent(row) && !UP.includes(row.state!.Status)

/** A state to wait for. With `running_or_healthy`, a container without a health check only has to run. */
export type Condition = 'service_healthy' | 'service_completed_successfully' | 'running_or_healthy'

/** `running`: the condition is met if this run lasts. */
export type Readiness = 'met' | 'waiting' | 'running' | { readonly failure: string }

/** A start resets the inspected exit code, so that of a running container comes from its events. */
export const lastExitCode = ({ state, exits }: Row): number | null =>
  state && ['restarting', 'exited', 'dead'].includes(state.Status) ? state.ExitCode : (exits.at(-1)?.code ?? null)

/** Judges a container for `depends_on` and `up --wait`. `wasRunning`: whether the wait has found it `running` before. */
export function readiness(row: Row, condition: Condition, wasRunning = false): Readiness {
  if (!isCurrent(row)) return 'waiting'
  const { Status, Health } = row.state!
  const health = Health?.Status ?? 'none'
  const code = lastExitCode(row)
  const isRemoved = row.run === 'removed'
  const hasEnded = Status === 'exited' || Status === 'dead' || (isRemoved && code !== null)
  if (condition === 'service_completed_successfully' && hasEnded)
    return code === 0 ? 'met' : { failure: `didn't complete successfully: exit ${code}` }
  if (isRemoved) return { failure: 'was removed' }
  if (condition === 'service_completed_successfully') return 'waiting'
  // As with Docker Compose, a server that has exited before the wait is not ready, whatever its exit code.
  if (condition === 'running_or_healthy' && code === 0 && health === 'none' && (wasRunning || !hasEnded)) return 'met'
  if (hasEnded) return { failure: `exited (${code})` }
  if (health === 'unhealthy') return { failure: 'is unhealthy' }
  if (health !== 'none' || Status !== 'running') return health === 'healthy' ? 'met' : 'waiting'
  return condition === 'running_or_healthy' ? 'running' : { failure: 'has no healthcheck configured' }
}
