// The files through which a lab and its simulator processes (src/simulator) communicate.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

/** The agents of one process share its event loop, which must not delay their heartbeats. */
export const WORKERS_PER_PROCESS = 250

/** Written by the lab. Running processes follow its changes. */
export interface SimulatorSettings {
  readonly count: number
  /** The join token for workers. */
  readonly token: string
  /** The managers, as host:port. */
  readonly managers: readonly string[]
  /** The data path address of all workers. */
  readonly address: string
  readonly engineVersion: string
}

/** Written by each process when it changes. */
export interface SimulatorStatus {
  /** The workers that the process runs. */
  readonly workers: number
  /** Those of them that have a session, and that the cluster has recorded as ready. */
  readonly ready: number
  /** Their running tasks. */
  readonly tasks: number
  /** How many tasks and sessions they have started in all. */
  readonly taskStarts: number
  readonly sessions: number
}

/** The host name of a simulated worker. Numbers begin at 1. */
export const workerName = (number: number): string => `sim${number}`
/** The number in such a name; null for other names. */
export const workerNumber = (name: string): number | null => Number(/^sim([1-9]\d*)$/.exec(name)?.[1]) || null

export const settingsFile = (dir: string): string => join(dir, 'settings.json')
/** Processes are numbered from 0. */
export const statusFile = (dir: string, process: number): string => join(dir, `status.${process}.json`)
/** Has a file for each worker that has joined, with the worker's name: its node ID, key and certificates. */
export const identitiesDir = (dir: string): string => join(dir, 'identities')

/** Null if the file does not exist. */
export function readJson<T>(file: string): T | null {
  try {
    return JSON.parse(readFileSync(file, 'utf8')) as T
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code === 'ENOENT') return null
    throw e
  }
}

export function sumOfStatuses(statuses: readonly SimulatorStatus[]): SimulatorStatus {
  const sum = (key: keyof SimulatorStatus): number => statuses.reduce((total, status) => total + status[key], 0)
  return {
    workers: sum('workers'),
    ready: sum('ready'),
    tasks: sum('tasks'),
    taskStarts: sum('taskStarts'),
    sessions: sum('sessions'),
  }
}
