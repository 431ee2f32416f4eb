import type { Service, UpdateConfig } from '#proto'
import { PublishMode, UpdateFailureAction, UpdateOrder, UpdateState } from '#proto'
import { hasUnstableSpec } from './stable-spec.js'
import { NANOS_PER_MS } from './time.js'

/** How long a new task is watched, in ms, if the service has no update settings. Docker shows the same default. */
export const DEFAULT_MONITOR_MS = 5_000

/** The settings of an update, with their defaults filled in. */
export interface UpdateRules {
  /** How many slots are updated at a time; Infinity: all. */
  readonly parallelism: number
  readonly delayMs: number
  readonly monitorMs: number
  readonly onFailure: UpdateFailureAction
  readonly maxFailureRatio: number
  readonly order: UpdateOrder
}

/** The rules for a service's update settings. */
export function updateRules(config: UpdateConfig | null): UpdateRules {
  return {
    parallelism: config === null ? 1 : Number(config.parallelism) || Number.POSITIVE_INFINITY,
    delayMs: Number(config?.delay ?? 0) / NANOS_PER_MS,
    monitorMs: config?.monitor == null ? DEFAULT_MONITOR_MS : Number(config.monitor) / NANOS_PER_MS,
    onFailure: config?.failureAction ?? UpdateFailureAction.FAILURE_PAUSE,
    maxFailureRatio: config?.maxFailureRatio ?? 0,
    order: config?.order ?? UpdateOrder.STOP_FIRST,
  }
}

/** In which order the service's tasks are replaced. */
export const replacementOrder = (service: Service): UpdateOrder => rulesFor(service, false).order

/**
 * The rules of the update or rollback in progress. The old and the new task cannot have the same host port at the same
 * time. With fixed host ports, start-first would wait for ever if every node has a task, so the old one is then stopped
 * first.
 */
export function rulesFor(service: Service, isRollback: boolean): UpdateRules {
  const rules = updateRules((isRollback ? service.spec?.rollback : service.spec?.update) ?? null)
  const hasHostPort = service.spec?.endpoint?.ports.some(
    (p) => p.publishMode === PublishMode.HOST && p.publishedPort !== 0,
  )
  return hasHostPort ? { ...rules, order: UpdateOrder.STOP_FIRST } : rules
}

/** How long a task that is created now has to run to be stable, in ms. */
export function monitorMsOf(service: Service): number {
  const { monitorMs } = rulesFor(service, false)
  if (service.updateStatus?.state !== UpdateState.ROLLBACK_STARTED) return monitorMs
  // A shorter period must not make a specification stable that has failed in its update.
  return Math.max(rulesFor(service, true).monitorMs, hasUnstableSpec(service) ? monitorMs : 0)
}
