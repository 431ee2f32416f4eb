// Computes what a task of a service needs, by the stored samples of its largest task.
import type { Service } from '#proto'
import { humanDuration } from '../../common/duration.js'
import { isOfProject } from '../../common/rules/listening.js'
import { binarySize } from '../../common/size.js'
import type { SampleStore, Series } from '../history/index.js'
import { seriesKey } from './series.js'

const MIB = 2 ** 20
const HOUR_MS = 3_600_000
/** The period on whose samples a proposal is based. A proposal needs at least an hour of them. */
export const PROPOSAL_PERIOD_MS = 7 * 24 * HOUR_MS
/** The time that a week of samples may lack, as after outages. */
const GAPS_MAX_MS = 24 * HOUR_MS
/** The multiple of the measured peak that is proposed, rounded up to a whole step. */
const MEMORY_MARGIN = 1.15
const MEMORY_STEP_MIB = 16
/** A task that lacks CPU time only gets slower, so its peaks are not reserved. */
const CPU_PERCENTILE = 0.9
const CPU_STEPS_PER_CORE = 20
/** The multiple of the proposal up to which a reservation is left as it is. */
const EXCESS_FACTOR = 2

/**
 * The most memory that one task of each service has used in the last hour, by service id, in bytes and without the page
 * cache.
 */
export type MeasuredMemory = ReadonlyMap<string, number>

export async function readMeasuredMemory(samples: SampleStore, nowMs: number): Promise<MeasuredMemory> {
  const maxima = await samples.maxima(seriesKey('largestTask', ''), nowMs - HOUR_MS)
  return new Map([...maxima].map(([serviceId, [, memoryBytes = 0]]) => [serviceId, memoryBytes]))
}

/**
 * Returns the most memory that one task has used in the last week, without the page cache, by the id of each service
 * with a week of samples.
 */
export async function readWeeklyPeaks(samples: SampleStore, nowMs: number): Promise<MeasuredMemory> {
  const sinceMs = nowMs - PROPOSAL_PERIOD_MS
  const summaries = await samples.summaries(seriesKey('largestTask', ''), sinceMs)
  return new Map(
    [...summaries]
      .filter(([, s]) => s.firstMs <= sinceMs + HOUR_MS && s.measuredMs >= PROPOSAL_PERIOD_MS - GAPS_MAX_MS)
      .map(([serviceId, { maxima }]) => [serviceId, maxima[1] ?? 0]),
  )
}

/** The remark of `service explain` that proposes a reservation. Null with too few samples, or if the present one fits. Pure. */
export function reservationProposal({ spec }: Service, { samples, intervalMs }: Series): string | null {
  const measuredMs = samples.length * intervalMs
  if (measuredMs < HOUR_MS) return null
  const { reservations, limits } = spec?.task?.resources ?? {}
  const peakBytes = Math.max(...samples.map(({ values: [, memoryBytes] }) => memoryBytes ?? 0))
  const wantedMib = Math.ceil((peakBytes * MEMORY_MARGIN) / MIB / MEMORY_STEP_MIB) * MEMORY_STEP_MIB
  const mib = Math.min(wantedMib, Math.floor(Number(limits?.memoryBytes || Infinity) / MIB))
  const reservedBytes = Number(reservations?.memoryBytes ?? 0)
  if (reservedBytes >= Math.min(peakBytes, mib * MIB) && reservedBytes <= EXCESS_FACTOR * mib * MIB) return null

  const loads = samples.map(({ values: [load] }) => load ?? 0).sort((a, b) => a - b)
  const cpus = Math.round(loads[Math.floor(CPU_PERCENTILE * loads.length)]! * CPU_STEPS_PER_CORE) / CPU_STEPS_PER_CORE
  // The autoscaler's target is a share of the CPU reservation or limit, so a service that has one keeps it.
  const cpuFlag = cpus > 0 && !reservations?.nanoCpus && !limits?.nanoCpus ? ` --reserve-cpu ${cpus}` : ''
  return (
    `reserves ${reservedBytes > 0 ? binarySize(reservedBytes) : 'no memory'}, and a task used up to ${binarySize(peakBytes)} ` +
    `in ${humanDuration(measuredMs).toLowerCase()} of samples; proposed: ` +
    (isOfProject(spec?.task)
      ? `\`deploy.resources.reservations.memory: ${mib}M\` in the Compose file`
      : `shoal service update --reserve-memory ${mib}M${cpuFlag} ${spec?.annotations?.name}`)
  )
}
