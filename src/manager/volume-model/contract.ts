/**
 * Volume homes on the managers (docs/internals/volumes.md).
 *
 * A `Volume` object names the one node (`home`) and the one copy (`copyId`, `generation`) that tasks may use. Nodes list
 * their copies in `NodeDescription.volumes`. The dispatcher sends a node the Volume objects of which it is the home or
 * the target of a move, or has a copy. Both sides reconcile from that state, so any leader continues what another began.
 *
 * The functions of `homes.ts` run inside a store transaction:
 *
 * - `findVolume` looks a volume up by name. `volumeWithHome` also chooses a home for one that has none yet.
 * - `restartUsers` stops the tasks that mount a volume, whatever their restart policy. The orchestrator replaces them.
 *   The replacements wait while the volume is switching, or while its node blocks starts (worker/volumes/contract.ts).
 * - `switchToStagedCopy` makes a staged copy the volume's data. The reconciler stops the users, waits for those on
 *   nodes that are up, and then writes the new home and generation + 1 in one transaction. The new home activates the
 *   copy, the old copy is retired, and the tasks start. The outcome is in `Volume.lastMove`.
 *
 *       MOVE_COPYING ── target caught up ──> MOVE_SWITCHING ── copy staged, users stopped ──> new home, generation + 1
 *            └─────────── error, node down, cancelled ─┴──> the home stays, and the source is unsealed
 */

/** The name in `common/rules/features.ts`. */
export const VOLUME_HOMES = 'volume-homes'
export const VOLUME_SIZE = 'volume-size'
export const VOLUME_STANDBY = 'volume-standby'
export const FORMER_COPIES = 'former-copies'

/** The volume label that overrides the cluster's setting: `one` (always a home) or `none` (never). */
export const HOME_LABEL = 'shoal.home'

/** A volume with this label gets a home as if the cluster had homes on, since a backup needs one place to read from. */
export const BACKUP_LABEL = 'shoal.backup'

/** The label `shoal.backup`, and those that begin with `shoal.backup.`. */
export const isBackupLabel = (key: string): boolean => key === BACKUP_LABEL || key.startsWith(`${BACKUP_LABEL}.`)

export const backupLabels = (labels: Readonly<Record<string, string>>): Record<string, string> =>
  Object.fromEntries(Object.entries(labels).filter(([key]) => isBackupLabel(key)))

export type { VolumeUse } from '../objects/volume-uses.js'

/** A complete copy that a node has staged (`NodeVolumes.stage` in worker/volumes/contract.ts). */
export interface StagedCopyReference {
  /** The volume. It is created if the cluster has none of that name. */
  readonly name: string
  /** The labels of a volume that is created. */
  readonly labels: Readonly<Record<string, string>>
  readonly nodeId: string
  /** Also becomes the id of the move, and so of `Volume.lastMove`. */
  readonly copyId: string
  /** The switch fails if the volume's home goes down before its tasks have stopped. */
  readonly needsHome?: boolean
  /** For a copy of a group: the members that it lacks, whose present data is copied into it before the switch. */
  readonly keptMembers?: readonly string[]
}

/** The feature of `volume adopt --copy`, in `common/rules/features.ts`. */
export const ADOPT_COPY = 'adopt-copy'
