// lab.json, and the locks by which several commands can work on one lab at once.
import { closeSync, openSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { Clock } from '../common/clock.js'
import { replaceFile } from '../common/durable-file.js'
import { conflict, forbidden } from '../common/errors.js'
import { newerFormat } from '../common/newer-format.js'
import type { Fault } from './faults.js'
import { startTicks } from './kernel.js'
import { native } from './native.js'
import type { LabPlan } from './plan.js'

export const RECORD = 'lab.json'
const FORMAT = 2
/** That of a lab with disks, whose hosts an earlier version would start with empty data roots. */
const FORMAT_WITH_DISKS = 3
/** That of an IPv6-only lab, whose switch an earlier version would give an IPv4 address. */
const FORMAT_WITH_IPV6 = 4
const POWER_CHANGES_MAX = 200
const LOCK_POLL_MS = 10
/** The longest operation is a deploy that builds images. */
const LOCK_TIMEOUT_MS = 30 * 60_000

/** A process, which differs from a later one with the same pid by its start time and the machine's boot. */
export interface ProcessId {
  readonly pid: number
  readonly startTicks: number
  /** Absent in format 1. */
  readonly bootId?: string
}

/** A host was switched on or off. */
export interface PowerChange {
  readonly host: string
  readonly isOn: boolean
  readonly timeMs: number
}

/** The state of a lab that is not in the kernel, or has to survive a reboot. */
export interface LabRecord {
  readonly format: number
  readonly plan: LabPlan
  readonly engine: { readonly path: string; readonly flags: readonly string[] }
  /** The daemons, by host. */
  readonly pids: Readonly<Record<string, ProcessId>>
  readonly faults: readonly Fault[]
  readonly poweredOff: readonly string[]
  /** The latest ones, oldest first. */
  readonly powerChanges?: readonly PowerChange[]
  readonly frozen: readonly string[]
  /** The process that created the lab. It tells this lab from a later one of the same name. */
  readonly creator?: ProcessId
  /** Whether the command that creates the lab has not finished. */
  readonly isIncomplete?: boolean
  /** In a snapshot: the published ports that were served when it was saved. */
  readonly servedPorts?: readonly string[]
  /** Whether the lab was created in format 1, which keeps partitions inside the hosts. */
  readonly hasHostRules?: boolean
}

/** What a record has by default. */
export const EMPTY_STATE = { format: FORMAT, pids: {}, faults: [], poweredOff: [], frozen: [] } as const

/** The fields of a record after a change of the hosts that are off. */
export function withPoweredOff(
  before: Pick<LabRecord, 'poweredOff' | 'powerChanges'>,
  poweredOff: readonly string[],
  timeMs: number,
): Pick<LabRecord, 'poweredOff' | 'powerChanges'> {
  const changed = new Set(before.poweredOff).symmetricDifference(new Set(poweredOff))
  const changes = [...changed].map((host) => ({ host, isOn: !poweredOff.includes(host), timeMs }))
  return { poweredOff, powerChanges: [...(before.powerChanges ?? []), ...changes].slice(-POWER_CHANGES_MAX) }
}

let ownBootId: string | undefined
const bootId = (): string => {
  ownBootId ??= readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
  return ownBootId
}

export const processId = (pid: number): ProcessId => ({ pid, startTicks: startTicks(pid) ?? 0, bootId: bootId() })

export const isAlive = (p: ProcessId | undefined): p is ProcessId =>
  p !== undefined && (p.bootId ?? bootId()) === bootId() && startTicks(p.pid) === p.startTicks

/** Reads the record in a directory; null if there is none. */
export function readRecord(dir: string): LabRecord | null {
  const file = join(dir, RECORD)
  let stored: Partial<LabRecord> & Pick<LabRecord, 'plan' | 'engine'>
  try {
    stored = JSON.parse(readFileSync(file, 'utf8')) as typeof stored
  } catch (e) {
    const { code, message } = e as NodeJS.ErrnoException
    if (code === 'ENOENT') return null
    if (code === 'EACCES') throw forbidden('needRoot', `cannot read ${file}: run the command as root`)
    throw conflict('damagedLab', `cannot read ${file}: ${message}`)
  }
  if (stored.format === undefined) return { ...EMPTY_STATE, ...stored, hasHostRules: true }
  if (stored.format > FORMAT_WITH_IPV6) throw newerFormat(file, { found: stored.format, known: FORMAT_WITH_IPV6 })
  return { ...EMPTY_STATE, ...stored }
}

const formatOf = ({ plan, format }: LabRecord): number =>
  plan.ipv6Only ? FORMAT_WITH_IPV6 : plan.diskBytes ? FORMAT_WITH_DISKS : format

export const writeRecord = (dir: string, record: LabRecord): Promise<void> =>
  replaceFile(join(dir, RECORD), JSON.stringify({ ...record, format: formatOf(record) }, null, 1))

/**
 * Runs `work` with an exclusive lock on a directory, or on a file, which is created if necessary. A process that dies
 * loses its locks.
 */
export async function withFileLock<T>(file: string, clock: Clock, work: () => Promise<T>): Promise<T> {
  const fd = openSync(file, statSync(file, { throwIfNoEntry: false })?.isDirectory() ? 'r' : 'a', 0o600)
  try {
    const deadline = clock.monotonic() + LOCK_TIMEOUT_MS
    while (!native().tryLock(fd)) {
      if (clock.monotonic() > deadline)
        throw conflict('labBusy', `timed out waiting for another command to unlock ${file}`)
      await clock.sleep(LOCK_POLL_MS)
    }
    return await work()
  } finally {
    closeSync(fd)
  }
}
