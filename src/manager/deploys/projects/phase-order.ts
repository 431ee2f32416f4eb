// The order of a deployment's phases (docs/internals/deployments.md, "Phases"). Pure.
import { type Takeover, TakeoverState } from '#proto'
import type { PhaseName } from '../../../common/api/project-plan.js'

/** What a deployment does beside the update of its services. */
export interface PhaseNeeds {
  readonly takeover?: Takeover | null
  /** Whether it gives a sealed copy its data. */
  readonly copies?: boolean
  /** Whether it waits for new domains that replace published ports. */
  readonly awaitsDomains?: boolean
  readonly converts?: boolean
  /**
   * Whether the conversion comes last, since a volume that joins a group also gets new files. A conversion takes only
   * the installed version along.
   */
  readonly convertsLast?: boolean
  readonly imports?: boolean
  readonly hasStandby?: boolean
  /** Whether it has an image that a second node needs a spare copy of, since no outside registry has it. */
  readonly needsSpareImage?: boolean
  /** Set if the deployment is rehearsed. `monitors`: the error rate is watched after the cutover. */
  readonly rehearsal?: Readonly<Record<'hasCopy' | 'hasCutover' | 'monitors', boolean>>
}

/**
 * Returns the phases of a deployment in their order. Data is converted before the services are updated, so that they
 * stop once. A rehearsal follows the conversion, since its copy comes from a restore point.
 */
export function phaseOrder(needs: PhaseNeeds): PhaseName[] {
  const { takeover, rehearsal } = needs
  const beginsTakeover = takeover?.state === TakeoverState.TAKEOVER_STOPPING
  // Until the containers of "compose up" are removed, an undo needs their volumes as they are.
  const convertsAfterCleanup = beginsTakeover && takeover.hosts.some(({ containers }) => containers.length > 0)
  const convertsBeforeCleanup = needs.converts && !convertsAfterCleanup
  const phases: [PhaseName, isNeeded: boolean | null | undefined][] = [
    ['rehearse', rehearsal?.hasCopy && !needs.converts],
    ['domains', needs.awaitsDomains],
    ['copy', needs.copies],
    ['takeover', beginsTakeover],
    // An earlier deployment's takeover has left its containers.
    ['cleanup', takeover && !beginsTakeover],
    ['convert', convertsBeforeCleanup && !needs.convertsLast],
    ['rehearse', rehearsal?.hasCopy && needs.converts],
    ['import', needs.imports],
    ['stop', rehearsal?.hasCutover],
    ['services', true],
    ['check', rehearsal !== undefined],
    ['release', rehearsal?.hasCutover],
    ['monitor', rehearsal?.monitors],
    ['convert', convertsBeforeCleanup && needs.convertsLast],
    ['cleanup', beginsTakeover],
    ['convert', needs.converts && convertsAfterCleanup],
    ['standby', needs.hasStandby],
    ['images', needs.hasStandby || needs.needsSpareImage],
  ]
  return phases.filter(([, isNeeded]) => isNeeded).map(([name]) => name)
}
