// Damage to repositories, as the store has it. Pure.

import { BackupDamage, type BackupJob, type RepositoryFinding } from '#proto'
import { printable } from '../../common/printable.js'
import { backupStatus, damageText, withReadError } from '../../common/rules/backup-damage.js'
import { discarding, type Remedy, remedy, step } from '../../common/rules/remedy.js'
import { millis, timestamp, volumeJobId } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import type { ReadView, Transaction } from '../store/index.js'
import { jobOf, saveJob, stateJobId, volumeOfJob } from './jobs.js'
import { DAMAGE_CAUSE_CHARS_MAX, DAMAGED_BACKUPS_MAX } from './options.js'
import { locateRepository } from './targets.js'

export { backupStatus }

/** That of the job's own repository on a target, or of the images. */
export const damageOf = (job: BackupJob | null, target: string, isImages = false): BackupDamage | null =>
  job?.damage.find((damage) => damage.target === target && damage.isImages === isImages) ?? null

function ownerOf(view: ReadView, url: string): { job: BackupJob; target: string; isImages: boolean } | null {
  const found = locateRepository(view, url)
  return found && { ...found, job: jobOf(view, found.volume ? volumeJobId(found.volume) : stateJobId(found.target)) }
}

/** That of the repository at this location. */
export function damageAt(view: ReadView, url: string): BackupDamage | null {
  const owner = ownerOf(view, url)
  return owner && damageOf(owner.job, owner.target, owner.isImages)
}

/** Stores what an operation has found. It can be repeated. */
export function recordFinding(tx: Transaction, finding: RepositoryFinding, nowMs: number): void {
  const owner = ownerOf(tx, finding.url)
  if (!owner) return
  const { job, target, isImages } = owner
  const known = damageOf(job, target, isImages)
  const next = damageAfter(known, finding)
  if (next === known) return
  const damage = job.damage.filter((other) => other !== known)
  if (next) {
    const backupIds = next.backupIds.filter((id) => /^[0-9a-f]{1,8}$/.test(id))
    damage.push(
      BackupDamage.create({
        target,
        isImages,
        found: known?.found ?? timestamp(nowMs),
        cause: printable(next.cause, DAMAGE_CAUSE_CHARS_MAX),
        backupIds: backupIds.slice(-DAMAGED_BACKUPS_MAX),
        needsCheck: next.needsCheck || backupIds.length > DAMAGED_BACKUPS_MAX,
      }),
    )
  }
  saveJob(tx, { ...job, damage })
}

function damageAfter(known: BackupDamage | null, { damage, hasReadData }: RepositoryFinding): BackupDamage | null {
  // A check of the index alone does not disprove a read that has failed while the operation ran.
  if (!damage?.needsCheck && (hasReadData || !known?.needsCheck)) return damage
  return damage ? withReadError(known, damage.cause, damage.backupIds) : known
}

/** The command that ends the damage, or finds its extent. */
export function repairRemedy(jobId: string, { target, needsCheck }: BackupDamage): Remedy {
  const subject = ['--target', target, volumeOfJob(jobId) ?? '--state']
  return remedy(
    "check the target's storage",
    needsCheck
      ? step`then: shoal backup repair ${subject}`
      : discarding(
          'the backups that cannot be repaired, unless they are pinned',
          step`then: shoal backup repair --remove-damaged ${subject}`,
        ),
  )
}

/** One for each damaged repository, however old the damage is, and also if its volume was removed. */
export const damageProblems: ProblemRule = (view) =>
  view.list('backupJob').flatMap((job) =>
    job.damage.map((damage): Problem => {
      const { target, isImages } = damage
      const volume = volumeOfJob(job.id)
      const last = job.lastBackup?.target === target ? job.lastBackup.snapshot : null
      return {
        kind: 'backup_damaged',
        subject: {
          type: volume === null ? 'swarm' : 'volume',
          name: volume ?? '',
          id: `${target}/${volume ?? (isImages ? 'images' : 'state')}`,
        },
        sinceMs: millis(damage.found),
        isCritical: last !== null && backupStatus(damage, last) !== 'ok',
        cause: `has damaged backups${isImages ? ' of images' : ''} on ${target} (${damage.cause}): ${damageText(damage)}`,
        ...(view.get('backupTarget', target)?.isReadOnly
          ? remedy(
              step`in the cluster that writes to it, run \`shoal backup repair\``,
              `then remove target ${target} here, and add it again`,
            )
          : repairRemedy(job.id, damage)),
      }
    }),
  )
