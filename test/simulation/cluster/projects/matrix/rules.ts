// What each cell of the release matrix has to achieve (docs/internals/project-simulation.md). Pure.
import { isGood, type Kind, type Layout } from './plan.js'
import type { Visit } from './visitors.js'

/** What has happened with one release in one layout. Times are in ms. */
export interface Cell {
  readonly layout: Layout
  /** Whether the shop cannot run twice, so that requests wait during its update. */
  readonly isHeld: boolean
  readonly kind: Kind
  /** The release's number. That of the release which has served before is `oldRelease`. */
  readonly release: number
  readonly oldRelease: number
  /** The exit status of `shoal deploy`, or null if it has not ended in time. */
  readonly status: number | null
  readonly output: string
  /** The requests from the start of the command to `endMs`. */
  readonly visits: readonly Visit[]
  readonly endMs: number
  readonly cronRequests: number
  /** What a change of leader adds to the limits of time. */
  readonly extraMs: number
}

/** How long a visitor may wait while a task serves. */
const WAIT_MS = 2000
/** How long visitors may get the errors of a release that can be judged only through nginx. */
const PROXY_FAILURES_MS: Partial<Record<Kind, number>> = { silent: 60_000, 'page-hangs': 20_000 }
const PROXY_ERRORS_MS = 10_000
/** How long a release that fails only writes may serve, from its first failure. */
export const ROLLBACK_MS = 90_000
/** The requests of this last part of a cell show which release serves. */
export const SAMPLE_MS = 3000

/** What the output of a failed deploy has to name. */
const CAUSES: Partial<Record<Kind, string>> = {
  exits: 'non-zero exit (1)',
  loopback: '127.0.0.1:80',
  'all-500': 'status 500',
  'page-500': '/cart: status 500',
  'page-hangs': 'no response',
}

/** Returns the failed requests. A page that a release has removed is no failure. */
export const failuresOf = ({ kind, release, visits }: Pick<Cell, 'kind' | 'release' | 'visits'>): Visit[] =>
  visits.filter(
    (visit) => visit.status !== 200 && !(kind === 'page-removed' && visit.status === 404 && visit.release === release),
  )

/** Returns each check that the cell fails, as "CHECK: MESSAGE". */
export function* violationsOf(cell: Cell): Iterable<string> {
  const { layout, kind, status, visits, endMs, extraMs } = cell
  const failures = failuresOf(cell)
  const first = failures[0]
  const isBehindProxy = layout === 'proxy' && !isGood(kind)
  const proxyLimitMs = (PROXY_FAILURES_MS[kind] ?? PROXY_ERRORS_MS) + extraMs

  if (isGood(kind) ? status !== 0 : kind !== 'post-500' && !status)
    yield `status: the deploy has ${status === null ? 'not ended' : `ended with ${status}`}`

  const expected = isGood(kind) ? cell.release : cell.oldRelease
  const other = visits.find(({ sentMs, release }) => sentMs > endMs - SAMPLE_MS && release !== expected)
  if (other) yield `serves: at the end, ${other.release ? `release ${other.release}` : 'none'} serves, not ${expected}`

  if (first && kind === 'post-500') {
    const lastMs = visits.findLast(({ release }) => release !== expected)!.sentMs - first.sentMs
    if (lastMs > ROLLBACK_MS + extraMs) yield `rollback: the release serves ${seconds(lastMs)} after its first failure`
  } else if (first) {
    const spanMs = failures.at(-1)!.sentMs - first.sentMs
    if (!isBehindProxy || spanMs > proxyLimitMs)
      yield `failures: ${failures.length} requests have failed in ${seconds(spanMs)}, first ${first.request.path} with status ${first.status}`
  }

  const waitMs = Math.max(...visits.map((visit) => (visit.endedMs ?? endMs) - visit.sentMs))
  if (!cell.isHeld && waitMs > (isBehindProxy && PROXY_FAILURES_MS[kind] ? proxyLimitMs : WAIT_MS))
    yield `wait: a visitor has waited for ${seconds(waitMs)}`

  if (status && !cell.output.includes(CAUSES[kind] ?? '')) yield `cause: the output does not have "${CAUSES[kind]}"`

  if (cell.cronRequests > 0) yield `cron: Shoal has requested the scheduler's path ${cell.cronRequests} times`
}

const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`
