// The choices of a run of the release matrix. They depend only on the seed, so they stay when the product changes.
import { intBetween, seededRng } from '../../../../../src/common/index.js'
import { pick, shuffled } from '../../../../integration/operations/generator.js'

/** One replica; two; a writable volume; the same with a size; and an unchanged nginx that has the domain. */
export const LAYOUTS = ['one', 'two', 'uploads', 'sized', 'proxy'] as const
export type Layout = (typeof LAYOUTS)[number]

/** What a project may have as well: a health check that passes with any defect, a worker with the same image, and a database. */
const EXTRAS = ['health-check', 'worker', 'database'] as const
/** What `proxy` may have besides: a writable volume of the shop, and files of the release that nginx mounts. */
const PROXY_EXTRAS = ['storage', 'assets'] as const
export type Extra = (typeof EXTRAS | typeof PROXY_EXTRAS)[number]

/** A release that needs 20 s to start is good, and so is one that answers /about with 404 on purpose. */
export const GOOD_KINDS = ['good', 'slow-good', 'page-removed'] as const
const BAD_KINDS = ['post-500', 'exits', 'loopback', 'silent', 'all-500', 'page-500', 'page-hangs'] as const
export const KINDS = [...GOOD_KINDS, ...BAD_KINDS] as const
export type Kind = (typeof KINDS)[number]

export const hasVolume = ({ layout, extras }: Pick<Plan, 'layout' | 'extras'>): boolean =>
  layout === 'uploads' || layout === 'sized' || extras.includes('storage')

export const isGood = (kind: Kind): boolean => GOOD_KINDS.some((good) => good === kind)

export interface LeaderChange {
  /** The leader transfers the leadership, or its daemon is killed and restarts. */
  readonly cause: 'transfer' | 'crash'
  /** The time from the start of the deployment. */
  readonly afterMs: number
}

export interface Release {
  readonly kind: Kind
  readonly leaderChange?: LeaderChange
}

export interface Plan {
  readonly seed: number
  readonly hosts: readonly string[]
  readonly layout: Layout
  readonly extras: readonly Extra[]
  /** How long the gateways take to apply a change, as on a busy host. */
  readonly gatewayDelayMs: number
  readonly releases: readonly Release[]
}

const RELEASES = 3

export function drawPlan(seed: number, layouts: readonly Layout[] = LAYOUTS, kinds: readonly Kind[] = KINDS): Plan {
  const rng = seededRng(seed)
  const layout = pick(rng, layouts)
  const hosts = pick(rng, [['m1'], ['m1', 'w1'], ['m1', 'm2', 'm3']])
  const causes = hosts.includes('m2') ? (['transfer', 'crash'] as const) : (['crash'] as const)
  const releases = shuffled(rng, kinds)
    .slice(0, RELEASES)
    .map((kind): Release => {
      const afterMs = intBetween(rng, 0, pick(rng, [8000, 50_000]))
      return rng.random() < 0.5 ? { kind } : { kind, leaderChange: { cause: pick(rng, causes), afterMs } }
    })
  const extras = [...EXTRAS, ...(layout === 'proxy' ? PROXY_EXTRAS : [])].filter(() => rng.random() < 0.3)
  const gatewayDelayMs = pick(rng, [0, 0, 700])
  return { seed, hosts, layout, extras, gatewayDelayMs, releases }
}

/** Returns the plan that deploys these kinds in a layout, on one host and without faults. */
export const plainPlan = (layout: Layout, kinds: readonly Kind[] = KINDS): Plan => ({
  seed: 1,
  hosts: ['m1'],
  layout,
  extras: [],
  gatewayDelayMs: 0,
  releases: kinds.map((kind) => ({ kind })),
})
