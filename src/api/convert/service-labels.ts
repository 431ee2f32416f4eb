// Settings of jobs that are given as labels. Compose files have no keys for them, and Docker's clients no flags.
import { isDeepStrictEqual } from 'node:util'
import { Schedule, type ServiceSpec } from '#proto'
import { invalid, parseExactDuration } from '../../common/index.js'
import { findLabel, LABELS, labelGroup } from '../../common/rules/label-table.js'
import { scheduleFrom } from './service-extensions.js'

const SCHEDULE = 'shoal.schedule'
const TIME_ZONE = `${SCHEDULE}.timezone`
const CATCH_UP = `${SCHEDULE}.catch-up`
const OVERLAP = `${SCHEDULE}.overlap`
const MAX_CONCURRENT = 'shoal.max-concurrent'

const badLabel = (label: string, why: string): Error => invalid('badLabel', `label ${label}: ${why}`, { label })

/** In a Compose file, `labels` are those of the containers and `deploy.labels` those of the service. Both count. */
const labelsOf = (spec: ServiceSpec | null): Readonly<Record<string, string>> => ({
  ...spec?.task?.container?.labels,
  ...spec?.annotations?.labels,
})

/**
 * Applies the labels of a service to its specification. `old` is the stored specification, null for a new service. The
 * managers check the schedule itself.
 *
 * @throws invalid `badLabel`
 */
export const withLabelSettings = (spec: ServiceSpec, old: ServiceSpec | null): ServiceSpec =>
  hasUnappliedLabels(spec, old) ? spec : { ...spec, schedule: scheduleOf(spec, old), mode: modeOf(spec) }

/** Whether an update only keeps labels that an earlier version has stored, and that cannot be applied. */
function hasUnappliedLabels(spec: ServiceSpec, old: ServiceSpec | null): boolean {
  const own = (s: ServiceSpec): object =>
    Object.fromEntries(Object.entries(labelsOf(s)).filter(([key]) => isScheduleLabel(key) || key === MAX_CONCURRENT))
  if (!old || !isDeepStrictEqual(own(spec), own(old))) return false
  try {
    modeOf(old)
    return labelledSchedule(labelsOf(old)) !== null && !old.mode?.replicatedJob && !old.mode?.globalJob
  } catch {
    return true
  }
}

const isScheduleLabel = (key: string): boolean => key === SCHEDULE || key.startsWith(`${SCHEDULE}.`)

function scheduleOf(spec: ServiceSpec, old: ServiceSpec | null): Schedule | null {
  const fromLabels = labelledSchedule(labelsOf(spec))
  // Shoal's client sends the stored schedule back with every update.
  const isSetDirectly = spec.schedule !== null && !isSame(spec.schedule, old?.schedule ?? null)
  if (fromLabels) {
    if (isSetDirectly && !isSame(spec.schedule, fromLabels))
      throw badLabel(
        SCHEDULE,
        "it sets this service's schedule: change or remove the label instead of using --schedule",
      )
    return fromLabels
  }
  // An empty schedule removes the stored one.
  return SCHEDULE in labelsOf(old) && !isSetDirectly ? Schedule.create() : spec.schedule
}

const isSame = (a: Schedule | null, b: Schedule | null): boolean => isDeepStrictEqual({ ...a }, { ...b })

function labelledSchedule(labels: Readonly<Record<string, string>>): Schedule | null {
  const given = Object.keys(labels).filter(isScheduleLabel)
  if (given.length === 0) return null
  const unknown = given.find((key) => !findLabel(key))
  if (unknown) throw badLabel(unknown, `it is not known: use ${labelGroup(SCHEDULE).join(', ')}`)
  const cron = labels[SCHEDULE]?.trim()
  if (!cron) throw badLabel(SCHEDULE, 'it is missing or empty: give a cron expression, such as "0 3 * * *"')
  const catchUp = parseExactDuration(labels[CATCH_UP] || '0')
  if (catchUp === null || catchUp < 0)
    throw badLabel(CATCH_UP, `"${labels[CATCH_UP]}" is not a duration: use one such as 90m or 2h`)
  return scheduleFrom({ Cron: cron, TimeZone: timeZoneOf(labels), CatchUp: catchUp, Overlap: labels[OVERLAP] ?? '' })
}

function timeZoneOf(labels: Readonly<Record<string, string>>): string {
  const alias = LABELS[TIME_ZONE]!.alias!
  const [zone, other] = [labels[TIME_ZONE], labels[alias]]
  if (zone && other && zone !== other) throw badLabel(alias, `"${other}" differs from ${TIME_ZONE}: remove one of them`)
  return zone || other || ''
}

function modeOf(spec: ServiceSpec): ServiceSpec['mode'] {
  const value = labelsOf(spec)[MAX_CONCURRENT]
  if (value === undefined) return spec.mode
  if (!/^[1-9]\d{0,8}$/.test(value)) throw badLabel(MAX_CONCURRENT, `"${value}" is not a number of tasks, 1 or more`)
  if (!spec.mode?.replicatedJob) throw badLabel(MAX_CONCURRENT, 'it is for services of the mode replicated-job')
  return { ...spec.mode, replicatedJob: { ...spec.mode.replicatedJob, maxConcurrent: Number(value) } }
}
