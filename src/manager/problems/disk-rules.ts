import type { DiskStatus } from '#proto'
import { printable } from '../../common/printable.js'
import type { Problem, Subject } from './contract.js'
import { problemKey } from './problem-key.js'

/** The problems of a node's disk. A full one has a kind of its own, since that needs another alert. */
export function diskProblems(subject: Subject, disk: DiskStatus | null): Problem[] {
  if (!disk?.isNearlyFull) return []
  const path = printable(disk.path, 200)
  const inodes = disk.inodesUsedPercent > disk.usedPercent ? ` and ${disk.inodesUsedPercent} % of its inodes` : ''
  const usage = `${disk.usedPercent} % of its space${inodes} in use`
  const remedy = `free space there: on ${subject.name}, see shoal system df and run shoal system prune`
  const nearlyFull: Problem = { kind: 'disk_nearly_full', subject, cause: `the disk of ${path} has ${usage}`, remedy }
  if (!disk.isFull) return [nearlyFull]
  const state = disk.isReadOnly ? 'read-only' : 'full'
  const unwritable: Problem = {
    kind: 'disk_unwritable',
    subject,
    cause: `gets no new tasks, since the disk of ${path} is ${state}`,
    remedy: disk.isReadOnly ? "see the host's kernel log, repair the file system and mount it read-write" : remedy,
  }
  return disk.isReadOnly ? [unwritable] : [{ ...nearlyFull, causedBy: [problemKey(unwritable)] }, unwritable]
}
