// The labels that the previous release would ignore or misread. The managers' admission, the scheduler's filter, the check of a
// new manager and the command's refusal all read this table (docs/internals/checklists.md, "A new label").

import type { FeatureName } from './features.js'
import type { Labels } from './labels.js'

/** The labels of one service, by their place. */
export interface ServiceLabels {
  /** Whether it has `HostConfig.Compose`, which is gated like a label. */
  readonly hasComposeOptions?: boolean
  readonly service: Labels
  readonly container: Labels
  readonly volumes: readonly { readonly name: string; readonly labels: Labels }[]
}

/** One use of a gated label by a service. */
export interface LabelUse {
  /** The use as messages name it, such as "the volume label shoal.size". */
  readonly what: string
  /** The volume that has the label. Absent for a label of the service or its containers. */
  readonly volume?: string
  /** The label's value, if another value counts as a new use. */
  readonly value?: string
}

/** A label that all managers must know, and possibly other nodes. */
export interface LabelGate {
  /** The feature that the label needs. `features.ts` has the release that added it. */
  readonly feature: FeatureName
  readonly usesIn: (labels: ServiceLabels) => LabelUse[]
  /**
   * The nodes that must know the label when a service gets it: all, or those that meet the service's constraints. Later
   * updates are accepted after an older node has joined.
   */
  readonly nodes?: 'all' | 'eligible'
  /** What to do instead of upgrading those nodes. */
  readonly alternative?: string
  /** The task's node applies the label, so the scheduler avoids older nodes. Only for labels of containers and volumes. */
  readonly isAppliedByNode?: true
  /** A service that has the label already can be updated while a manager is older. */
  readonly acceptsStored?: true
  /**
   * Whether the tasks cannot work without the label. The command then refuses dockerd too, and the leader also checks a
   * rollback.
   */
  readonly isEssential?: true
  /** The leader checks a rollback too, although the command accepts dockerd. */
  readonly checksRollback?: true
}

/**
 * The labels that need a feature of this release on the nodes or managers. If a service needs several features that a
 * node lacks, the refusal names the first.
 */
export const LABEL_GATES: readonly LabelGate[] = []

/** Returns the uses of a gate that an update adds. `stored` is null for a new service. */
export function addedUses(gate: LabelGate, next: ServiceLabels, stored: ServiceLabels | null): LabelUse[] {
  const known = stored ? gate.usesIn(stored) : []
  return gate
    .usesIn(next)
    .filter(
      (use) =>
        !known.some(({ what, volume, value }) => what === use.what && value === use.value && volume === use.volume),
    )
}
