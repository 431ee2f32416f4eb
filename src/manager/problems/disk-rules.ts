import type { DiskStatus } from '#proto'
import { printable } from '../../common/printable.js'
import { remedy } from '../../common/rules/remedy.js'
import type { Problem, Subject } from './contract.js'
import { describeConsumers, spaceRemedy } from './disk-consumers.js'
import { problemKey } from './problem-key.js'

const CONSUMERS_PREFIX = '; it holds '

/** The cause of a disk's problem for a user who may not see the names of all services and volumes. */
export const withoutDiskConsumers = (cause: string): string => cause.split(CONSUMERS_PREFIX)[0]!

/** The problems of a node's disk. A full one has a kind of its own, since that needs another alert. */
export function diskProblems(subject: Subject, disk: DiskStatus | null, { hasQuorum = true } = {}): Problem[] {
  if (!disk?.isNearlyFull) return []
  const path = printable(disk.path, 200)
  const inodes = disk.inodesUsedPercent > disk.usedPercent ? ` and ${disk.inodesUsedPercent} % of its inodes` : ''
  const consumers = disk.consumers.length > 0 ? `${CONSUMERS_PREFIX}${describeConsumers(disk)}` : ''
  const usage = `${disk.usedPercent} % of its space${inodes} in use${consumers}`
  const advice = spaceRemedy(subject.name, disk, hasQuorum)
  const nearlyFull: Problem = {
    kind: 'disk_nearly_full',
    subject,
    cause: `the disk of ${path} has ${usage}`,
    ...advice,
  }
  if (!disk.isFull) return [nearlyFull]
  const state = disk.isReadOnly ? 'read-only' : `full${consumers}`
  const unwritable: Problem = {
    kind: 'disk_unwritable',
    subject,
    cause: `gets no new tasks, since the disk of ${path} is ${state}`,
    ...(disk.isReadOnly ? remedy("see the host's kernel log, repair the file system and mount it read-write") : advice),
  }
  return disk.isReadOnly ? [unwritable] : [{ ...nearlyFull, causedBy: [problemKey(unwritable)] }, unwritable]
}
