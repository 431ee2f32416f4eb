// `shoal volume history`: the backups, restore points and retired copies of a volume, and the flag --from that names one.
import type { RetiredCopyJson } from '../../common/api/cluster-volume.js'
import { printable } from '../../common/printable.js'
import { POINT_REASON_TEXTS, type RestorePointJson, shortPointId } from '../../common/rules/restore-points.js'
import { ApiError } from '../api.js'
import { type BackupJson, retentionOf, shortBackupId } from '../backup/lists.js'
import { waitForTarget } from '../backup/waiting.js'
import { type Cli, type Command, Exit, type ListFlags, printList } from '../command.js'
import { ago, rfc3339 } from '../format/units.js'
import { volumePath } from './cluster.js'

/** Returns the volume that an argument means: itself, or the volume of a project's path. */
export type VolumeNamer = (argument: string) => Promise<string>

/** An earlier state of a volume's data. */
export interface EarlierData {
  readonly kind: 'backup' | 'restore point' | 'retired copy'
  readonly id: string
  readonly shortId: string
  /** Null if the node has not recorded it. */
  readonly timeMs: number | null
  /** The name of a backup's target, or the host of a retired copy. A restore point is on the volume's home. */
  readonly location: string
  /** Of a retired copy. */
  readonly nodeId?: string
  readonly details: string
}

interface Listing {
  readonly entries: EarlierData[]
  /** Why there may be further entries. */
  readonly errors: readonly string[]
}

export const FROM_HELP = 'use the backup, restore point or retired copy with this ID in "volume history"'
export const VOLUME_HELP = 'a volume, a group, or a path of the project in this directory, such as ./uploads'

const COLUMNS = {
  ID: 'ID',
  Kind: 'KIND',
  CreatedAt: 'CREATED AT',
  Created: 'CREATED',
  Location: 'LOCATION',
  Details: 'DETAILS',
}

export function registerHistory(parent: Command, cli: Cli, volumeOf: VolumeNamer): void {
  parent
    .command('history')
    .description('List the backups, restore points and retired copies of a volume or group, the newest first')
    .argument('<volume>', VOLUME_HELP)
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('--no-trunc', 'do not truncate output')
    .option('-q, --quiet', 'only display IDs')
    .action(async (argument: string, flags: ListFlags) => {
      const name = await volumeOf(argument)
      const listings = await Promise.all([pointsOf, retiredCopiesOf, backupsOf].map((list) => list(cli, name)))
      const entries = listings.flatMap(({ entries }) => entries).sort((a, b) => (b.timeMs ?? 0) - (a.timeMs ?? 0))
      const errors = listings.flatMap(({ errors }) => errors)
      // A volume that was removed may still have backups. Without any, a mistyped name has to fail.
      if (entries.length + errors.length === 0) await (await cli.api()).get(volumePath(name))
      const rows = entries.map(({ id, shortId, kind, timeMs, location, details }) => ({
        ID: printable(flags.trunc === false ? id : shortId),
        Kind: kind,
        CreatedAt: timeMs === null ? '' : rfc3339(timeMs),
        Created: timeMs === null ? '' : ago(Date.now() - timeMs),
        Location: printable(location),
        Details: printable(details),
      }))
      printList(cli, rows, { columns: COLUMNS, shown: Object.keys(COLUMNS), id: 'ID' }, flags)
      if (errors.length > 0) throw new Exit(1, `the list is incomplete: ${errors.join('\n')}`)
    })
}

/**
 * Finds the entry that --from names. Backup targets are only read if no node has it.
 *
 * @param others the values of the flags that choose earlier data in another way, by their names
 */
export async function findEarlierData(
  cli: Cli,
  name: string,
  id: string,
  others: Readonly<Record<string, unknown>>,
): Promise<EarlierData> {
  const other = Object.keys(others).find((flag) => others[flag] !== undefined)
  if (other) throw new Exit(1, `give either --from or --${other}`)
  const see = `see \`shoal volume history ${printable(name)}\``
  if (id === '') throw new Exit(1, `--from needs an ID: ${see}`)
  const errors: string[] = []
  for (const list of [pointsOf, retiredCopiesOf, backupsOf]) {
    const listing = await list(cli, name)
    const found = listing.entries.find((entry) => id === entry.id || id === entry.shortId)
    if (found) return found
    errors.push(...listing.errors)
  }
  const missing = `volume ${printable(name)} has no backup, restore point or retired copy ${printable(id)}: ${see}`
  throw new Exit(1, [missing, ...errors].join('\n'))
}

/** A volume that does not exist, or cannot have this kind of data, has no entries. */
function unlisted(caught: unknown): Listing {
  if (!(caught instanceof ApiError) || caught.status === 401 || caught.status === 403) throw caught
  return { entries: [], errors: caught.status < 500 ? [] : [caught.message] }
}

async function pointsOf(cli: Cli, name: string): Promise<Listing> {
  const entryOf = ({ ID, CreatedAt, Reason, Revision }: RestorePointJson): EarlierData => ({
    kind: 'restore point',
    id: ID,
    shortId: shortPointId(ID),
    timeMs: Date.parse(CreatedAt),
    location: "the volume's node",
    details: POINT_REASON_TEXTS[Reason] + (Revision ? `, data of revision ${Revision}` : ''),
  })
  return (await cli.api())
    .get<RestorePointJson[]>(`${volumePath(name)}/restore-points`)
    .then((points) => ({ entries: points.map(entryOf).reverse(), errors: [] }), unlisted)
}

async function retiredCopiesOf(cli: Cli, name: string): Promise<Listing> {
  const entryOf = ({ ID, NodeID, Hostname, RetiredAt, Group }: RetiredCopyJson): EarlierData => ({
    kind: 'retired copy',
    id: ID,
    shortId: ID,
    timeMs: RetiredAt ? Date.parse(RetiredAt) : null,
    location: Hostname,
    nodeId: NodeID,
    details: Group ? `of ${Group}` : '',
  })
  return (await cli.api())
    .get<RetiredCopyJson[]>(`${volumePath(name)}/retired-copies`)
    .then((copies) => ({ entries: copies.map(entryOf), errors: [] }), unlisted)
}

async function backupsOf(cli: Cli, name: string): Promise<Listing> {
  const entryOf = (backup: BackupJson): EarlierData => ({
    kind: 'backup',
    id: backup.ID,
    shortId: shortBackupId(backup.ID),
    timeMs: Date.parse(backup.CreatedAt),
    location: backup.Target,
    details: [retentionOf(backup), backup.Status === 'ok' ? '' : backup.Status, backup.Dumps && 'with dumps']
      .filter(Boolean)
      .join(', '),
  })
  const request = (await cli.api()).get<{ Backups: BackupJson[]; Errors: string[] }>('/shoal/backups', { volume: name })
  return waitForTarget(cli, request).then(
    ({ Backups, Errors }) => ({ entries: Backups.map(entryOf).reverse(), errors: Errors }),
    unlisted,
  )
}
