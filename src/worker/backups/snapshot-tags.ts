// How a backup is described by the tags of its snapshot. Pure.
import { BackupSnapshot } from '#proto'
import { parseTime } from '../../common/index.js'
import { sequenceOf } from '../../common/rules/backup-sequence.js'

/** An entry of `restic snapshots --json`. */
export interface SnapshotJson {
  readonly id: string
  /** The id before its tags were changed. */
  readonly original?: string
  readonly time: string
  readonly hostname: string
  readonly tags?: readonly string[]
}

/** restic also leaves a snapshot when files were unreadable or its input broke off. Only this tag makes it a backup. */
export const COMPLETE = 'complete'
export const INCOMPLETE = 'incomplete'
export const PINNED = 'pinned'
const MANUAL = 'manual'
const HOME = 'home'
const REPAIR = 'repair'

/** A change of tags saves a new snapshot and deletes the old one. Where that was refused, the pinned one counts. */
export function backupsOf(all: readonly SnapshotJson[]): BackupSnapshot[] {
  const byId = new Map<string, BackupSnapshot>()
  for (const backup of all.filter((s) => s.tags?.includes(COMPLETE)).map(snapshotOf)) {
    const id = backup.firstId || backup.id
    const other = byId.get(id)
    if (!other || backup.isPinned || (!other.isPinned && backup.firstId !== '')) byId.set(id, backup)
  }
  return [...byId.values()].sort((a, b) => sequenceOf(a) - sequenceOf(b))
}

export function tagsOf(backup: BackupSnapshot): string[] {
  return [
    COMPLETE,
    `size=${backup.sizeBytes}`,
    `mode=${backup.mode}`,
    `node=${backup.hostname.replaceAll(',', '')}`,
    ...backup.volumes.map((name) => `volume=${name}`),
    ...backup.images.map((key) => `image=${key}`),
    ...backup.members.map((name) => `member=${name}`),
    backup.stack && `stack=${backup.stack}`,
    backup.nodeId && `node-id=${backup.nodeId}`,
    backup.firstId && `id=${backup.firstId}`,
    backup.sequenceMin > 0 ? `sequence=${backup.sequenceMin}` : '',
    backup.hasHome ? HOME : '',
    backup.isManual ? MANUAL : '',
    backup.isForRepair ? REPAIR : '',
    backup.volumeSizeBytes > 0 ? `volume-size=${backup.volumeSizeBytes}` : '',
    backup.isPinned ? PINNED : '',
  ].filter((tag) => tag !== '')
}

/** Those that a user or a later version has added. */
export function unknownTags(snapshot: SnapshotJson): string[] {
  const known = tagsOf(snapshotOf(snapshot))
  return snapshot.tags?.filter((tag) => !known.includes(tag)) ?? []
}

export function snapshotOf({ id, time, hostname, tags = [] }: SnapshotJson): BackupSnapshot {
  const values = (name: string): string[] =>
    tags.flatMap((tag) => (tag.startsWith(`${name}=`) ? [tag.slice(name.length + 1)] : []))
  return BackupSnapshot.create({
    id,
    timeMs: Math.floor(parseTime(time)),
    sizeBytes: Number(values('size')[0]) || 0,
    sequenceMin: Number(values('sequence').find((text) => /^\d{1,15}$/.test(text)) ?? 0),
    mode: values('mode')[0] ?? '',
    hostname: values('node')[0] ?? hostname,
    volumes: values('volume'),
    images: values('image'),
    members: values('member'),
    stack: values('stack')[0] ?? '',
    nodeId: values('node-id')[0] ?? '',
    firstId: values('id')[0] ?? '',
    clusterId: values('mode')[0] === 'swarm' ? hostname : '',
    hasHome: tags.includes(HOME),
    isManual: tags.includes(MANUAL),
    isForRepair: tags.includes(REPAIR),
    volumeSizeBytes: Number(values('volume-size')[0]) || 0,
    isPinned: tags.includes(PINNED),
  })
}
