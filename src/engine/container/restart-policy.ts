import type { ShoalError } from '../../common/index.js'
import { VOLUME_HAS_WRITER } from '../../common/rules/volume-writers.js'
import type { ContainerRecord } from './record.js'

/** The initial restart backoff, in ms. */
export const RESTART_DELAY_MIN_MS = 100
/** The maximum restart backoff, in ms. */
export const RESTART_DELAY_MAX_MS = 60_000
/** The maximum backoff, in ms, for a container that waits for a dependency. */
const WAIT_DELAY_MAX_MS = 5000
/** The backoff is reset once a container has run this long, in ms. */
export const RESTART_RESET_AFTER_MS = 10_000

/** A restart policy, as docker names it. */
export interface RestartPolicy {
  readonly name: string
  /** Only for on-failure; 0 means no limit. */
  readonly maximumRetryCount: number
}

/** The policy of a container. */
export const policyOf = (record: Pick<ContainerRecord, 'hostConfig'>): RestartPolicy => ({
  name: record.hostConfig.RestartPolicy?.Name ?? 'no',
  maximumRetryCount: Number(record.hostConfig.RestartPolicy?.MaximumRetryCount ?? 0),
})

/** What follows when the process has ended. */
export type RestartDecision = { readonly restart: false } | { readonly restart: true; readonly delayMs: number }

/**
 * Decides about a restart after the process ended by itself. `lastDelayMs`: the pause before the last restart, 0 if
 * there was none.
 */
export function decideRestart(options: {
  readonly policy: RestartPolicy
  readonly exitCode: number
  /** How many restarts there were in a row. */
  readonly restartCount: number
  /** A stop, a kill or the end of the daemon caused it, so the container is not restarted now. */
  readonly isStopRequested: boolean
  readonly ranMs: number
  readonly lastDelayMs: number
}): RestartDecision {
  const { policy, exitCode, restartCount } = options
  if (options.isStopRequested) return { restart: false }
  const wants =
    policy.name === 'always' ||
    policy.name === 'unless-stopped' ||
    (policy.name === 'on-failure' &&
      exitCode !== 0 &&
      (policy.maximumRetryCount <= 0 || restartCount < policy.maximumRetryCount))
  if (!wants) return { restart: false }
  const resetsBackoff = options.ranMs >= RESTART_RESET_AFTER_MS || options.lastDelayMs === 0
  return {
    restart: true,
    delayMs: resetsBackoff ? RESTART_DELAY_MIN_MS : Math.min(options.lastDelayMs * 2, RESTART_DELAY_MAX_MS),
  }
}

/** Errors of a start that disappear once another container runs or has stopped, or the host has an address from DHCP or a VPN. */
const DEPENDENCY_ERRORS: readonly string[] = [
  'joinNotRunning',
  'linkNotRunning',
  'noSuchHostAddress',
  VOLUME_HAS_WRITER,
]

/** Not retried: the container would take the port or address while its present owner is being restarted. */
const FINAL_ERRORS: readonly string[] = ['portInUse', 'addressInUse']

/**
 * Decides about a start by policy that has failed. Waiting for a dependency does not count as a restart. Other errors
 * count like an exit, since a file server or a log server may come up later than this host.
 */
export function decideRetry(
  { kind, code }: ShoalError,
  options: Omit<Parameters<typeof decideRestart>[0], 'isStopRequested' | 'ranMs'>,
): RestartDecision & { readonly isWaiting?: true } {
  if (FINAL_ERRORS.includes(code)) return { restart: false }
  if (kind !== 'unavailable' && !DEPENDENCY_ERRORS.includes(code))
    return decideRestart({ ...options, isStopRequested: false, ranMs: 0 })
  const delayMs = Math.min(Math.max(options.lastDelayMs * 2, RESTART_DELAY_MIN_MS), WAIT_DELAY_MAX_MS)
  return { restart: true, delayMs, isWaiting: true }
}

/**
 * Decides about a container that the daemon finds stopped when it starts. Like dockerd, it uses the last exit code, and
 * whether a user stopped the container.
 */
export function startsWithDaemon(options: {
  readonly policy: RestartPolicy
  readonly exitCode: number
  readonly restartCount: number
  readonly hasBeenStartedBefore: boolean
  readonly hasBeenManuallyStopped: boolean
}): boolean {
  const { policy, exitCode, restartCount } = options
  if (!options.hasBeenStartedBefore) return false
  if (policy.name === 'always') return true
  if (policy.name === 'on-failure')
    return exitCode !== 0 && (policy.maximumRetryCount <= 0 || restartCount < policy.maximumRetryCount)
  return policy.name === 'unless-stopped' && !options.hasBeenManuallyStopped
}
