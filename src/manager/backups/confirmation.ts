// A backup gives its node the target's credentials and the volume's password. So the labels of a volume that was created
// by hand on a worker count only after a manager has confirmed them.

import { type BackupJob, ConfirmedLabels, CopyState, type Node } from '#proto'
import { listOf } from '../../common/list-of.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { equal, hostnameOf, isLostNode, isManager, volumeJobId } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import type { ReadView, Transaction } from '../store/index.js'
import {
  BACKUP_LABEL,
  backupLabels,
  findVolume,
  isBackupLabel,
  mountLabels,
  type NodeCopy,
  saveVolume,
  VolumeIndex,
} from '../volume-model/index.js'
import { jobOf, saveJob } from './jobs.js'
import { isVolumeName } from './targets.js'

const hasBackupLabels = ({ copy }: NodeCopy): boolean => Object.keys(backupLabels(copy.labels)).length > 0

/**
 * The job with the copies whose labels count now. That confirms the schedules of an older version, keeps those of a
 * manager that is demoted later, and forgets a volume that was removed.
 */
export function withConfirmedCopies(index: VolumeIndex, name: string, job: BackupJob): BackupJob {
  const copies = index.copies(name).filter((copy) => hasBackupLabels(copy) && index.isConfirmed(copy))
  const first = copies.find(({ node }) => node.id === job.lastBackup?.nodeId) ?? copies[0]
  const labels = first ? backupLabels(first.copy.labels) : {}
  const nodeIds = copies.filter(({ copy }) => equal(backupLabels(copy.labels), labels)).map(({ node }) => node.id)
  return { ...job, confirmed: ConfirmedLabels.create({ nodeIds, labels }) }
}

/** Confirms the labels of the volume on a node, which an operator has asked to back up. */
export function confirmLabels(tx: Transaction, name: string, nodeId: string): void {
  const index = new VolumeIndex(tx)
  const reported = index.localCopies(name).find(({ node }) => node.id === nodeId)
  if (!reported || !hasBackupLabels(reported) || !needsConfirmation(tx, index, reported)) return
  const labels = backupLabels(reported.copy.labels)
  const volume = findVolume(tx, name)
  if (volume === null) {
    const confirmed = ConfirmedLabels.create({ nodeIds: [nodeId], labels })
    saveJob(tx, { ...jobOf(tx, volumeJobId(name)), confirmed })
    return
  }
  // A volume with a home takes its labels along when it is moved.
  const annotations = { name, labels: { ...volume.spec?.annotations?.labels, ...labels } }
  saveVolume(tx, { ...volume, spec: volume.spec && { ...volume.spec, annotations } })
}

/** Whether the copy's backup labels would apply if they were confirmed. A copy also keeps those of former services. */
function needsConfirmation(view: ReadView, index: VolumeIndex, reported: NodeCopy): boolean {
  const { node, copy } = reported
  if (isManager(node) || mountLabels(index, copy.name) !== null) return false
  if (view.get('backupJob', volumeJobId(copy.name))?.isScheduledByService) return false
  const volume = findVolume(view, copy.name)
  if (volume === null) return !index.isConfirmed(reported)
  if (isGroup(volume)) return false
  const stored = Object.entries(volume.spec?.annotations?.labels ?? {})
  const isFromCopy = stored.every(([key, value]) => copy.labels[key] === value)
  return volume.home === node.id && isFromCopy && !stored.some(([key]) => isBackupLabel(key))
}

/** Schedules on workers that are not followed. One problem for each node, however many volumes it reports. */
export const unconfirmedBackupProblems: ProblemRule = (view) => {
  const index = new VolumeIndex(view)
  return view.list('node').flatMap((node) => {
    const names = (isLostNode(node) ? [] : (node.description?.volumes ?? []))
      .filter((copy) => copy.state === CopyState.COPY_ACTIVE && !copy.isExternal && isVolumeName(copy.name))
      .filter((copy) => copy.labels[BACKUP_LABEL]?.trim() && needsConfirmation(view, index, { node, copy }))
      .map(({ name }) => name)
    return names.length > 0 ? [unconfirmedProblem(node, names.sort())] : []
  })
}

const unconfirmedProblem = (node: Node, names: readonly string[]): Problem => ({
  kind: 'backup_unconfirmed',
  subject: { type: 'node', name: hostnameOf(node), id: node.id },
  cause: `has a backup schedule on volume ${listOf(names)} that no manager has confirmed, so it is not followed`,
  ...remedy(
    step`if you have set it, confirm it with a first backup, which gives the node the target's credentials: shoal backup run --node ${node.id} ${names.length === 1 ? names : 'VOLUME'}`,
  ),
})
