// Decides what a failover of a volume loses. The forecast, `volume ls`, `check`, the deploy, `status` and the alert all
// ask `expectedLoss` (docs/internals/barriers.md, "What is promised"). Pure.
import type { GrantReport, Node, Volume } from '#proto'
import { equal, isLostNode } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { ConnectedServices, hostnames, type MemoryStore, memoryStores, standbyStatus } from '../volume-model/index.js'
import { barrierGatewayIds, barrierObstacle, wantsBarriers } from './barriers.js'
import { grantReport, reportedText } from './reports.js'

/** Why a failover could lose a write that was acknowledged through a domain. */
export interface LosslessObstacle {
  /** `off`: the volume asks for no barriers. `catchingUp` ends with the next heartbeats and snapshot. */
  readonly type: 'off' | 'setup' | 'store' | 'standby' | 'waiver' | 'gateway' | 'catchingUp'
  readonly cause: string
  /** Set if it has lasted so long that it is the problem `failover_not_lossless`. */
  readonly isLasting?: boolean
}

/** What a failover loses. */
export interface ExpectedLoss {
  /** Whether it keeps every write that was acknowledged through a domain. There is no obstacle then. */
  readonly isLossless: boolean
  /** Those that last come first. */
  readonly obstacles: readonly LosslessObstacle[]
  /** The services that keep acknowledged writes in memory. */
  readonly stores: readonly MemoryStore[]
}

/** The failure that is asked about. By default only the home fails, and does so now. */
export interface LossScenario {
  /** The nodes that fail with the home. */
  readonly lost?: ReadonlyMap<string, Node>
  /** The standby's report of a lease that has expired. The failure has happened then, and its evidence decides. */
  readonly expired?: GrantReport
  /** Of the same view, from a caller that asks about many volumes. */
  readonly connected?: ConnectedServices
}

export function expectedLoss(view: ReadView, volume: Volume, scenario: LossScenario = {}): ExpectedLoss {
  const { connected = new ConnectedServices(view) } = scenario
  const stores = memoryStores(view, volume, connected)
  const obstacles = wantsBarriers(view, volume)
    ? [
        ...setupObstacles(view, volume, connected),
        ...stores.map(({ name, cause }): LosslessObstacle => ({ type: 'store', cause: `${name} ${cause}` })),
        ...(scenario.expired
          ? evidenceObstacles(view, volume, scenario.expired)
          : presentObstacles(view, volume, scenario)),
      ]
    : [{ type: 'off', cause: 'it has no write barriers' } as const]
  return {
    isLossless: obstacles.length === 0,
    obstacles: obstacles.toSorted((a, b) => Number(isLasting(b)) - Number(isLasting(a))),
    stores,
  }
}

const isLasting = (obstacle: LosslessObstacle): boolean => obstacle.isLasting === true

/** Returns the first cause of `expectedLoss`; "" if the failover is lossless, and null if the volume asks for no barriers. */
export function losslessObstacle(view: ReadView, volume: Volume): string | null {
  return wantsBarriers(view, volume) ? (expectedLoss(view, volume).obstacles[0]?.cause ?? '') : null
}

function* setupObstacles(view: ReadView, volume: Volume, connected: ConnectedServices): Iterable<LosslessObstacle> {
  const cause = barrierObstacle(view, volume, connected)
  if (cause) yield { type: 'setup', cause }
}

function* evidenceObstacles(view: ReadView, volume: Volume, expired: GrantReport): Iterable<LosslessObstacle> {
  // The standby's evidence covers only the gateways that it was told of.
  if (!expired.isLossless || !equal(barrierGatewayIds(view, volume), volume.lease?.gatewayIds))
    yield { type: 'standby', cause: 'its standby cannot prove that it has every acknowledged write' }
}

function* presentObstacles(view: ReadView, volume: Volume, { lost }: LossScenario): Iterable<LosslessObstacle> {
  if (!volume.isArmed) return yield { type: 'standby', cause: 'it is not armed' }
  if (isLostNode(view.get('node', volume.standby?.nodeId ?? '')))
    return yield { type: 'standby', cause: 'its standby is down' }
  if (volume.cutover) yield { type: 'standby', cause: 'a rehearsed deploy is updating it' }
  const report = volume.lease?.gatewayIds.length ? grantReport(view, volume)?.barriers : null
  const error = reportedText(standbyStatus(view, volume)?.error ?? '')
  if (report?.isWaived) {
    const cause = `writes do not wait for its standby: ${error || 'its snapshots take too long'}`
    yield { type: 'waiver', cause, isLasting: report.isWaiverLasting }
  } else if (report?.isWaiverLasting)
    yield { type: 'waiver', cause: 'its standby has recently been too slow for writes to wait for it', isLasting: true }
  const silent = report?.silentGatewayIds.flatMap((id) => view.get('node', id) ?? []) ?? []
  // A host that is down has a problem of its own.
  const running = report?.isSilenceLasting ? silent.filter((node) => !isLostNode(node)) : []
  if (silent.length > 0) {
    const cause = `its standby does not hear the gateway on ${hostnames(running.length > 0 ? running : silent)}`
    yield { type: 'gateway', cause, isLasting: running.length > 0 }
  }
  // The standby has to hear all gateways but the home's after the failure.
  if (volume.lease?.gatewayIds.some((id) => id !== volume.home && lost?.has(id)))
    yield { type: 'gateway', cause: 'another gateway fails with its home' }
  if (report?.isReady) return
  yield error
    ? { type: 'standby', cause: `its standby receives no snapshots: ${error}` }
    : { type: 'catchingUp', cause: 'its standby is catching up' }
}
