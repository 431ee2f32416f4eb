import { type Cli, type Command, Exit, type ListFlags, printList } from '../command.js'
import { humanSize, rfc3339 } from '../format/units.js'
import { FORMAT_HELP } from './targets.js'
import { waitForTarget } from './waiting.js'

export interface BackupJson {
  readonly ID: string
  /** "" for the swarm's state. */
  readonly Volume: string
  /** Of a group: the volumes that the backup has. */
  readonly Members?: readonly string[]
  readonly Dumps?: readonly DumpJson[]
  readonly Target: string
  readonly CreatedAt: string
  readonly Size: number
  readonly Mode: string
  readonly Node: string
  readonly Manual?: boolean
  readonly ForRepair?: boolean
  readonly Pinned?: boolean
  readonly Status?: 'ok' | 'damaged' | 'unchecked'
  /** These two are about the volume's last verification on this target, unless that was before this backup. */
  readonly LastVerified?: string
  readonly VerificationError?: string
}

export interface DumpJson {
  readonly Service: string
  readonly ID: string
  readonly Size: number
  readonly Status: 'ok' | 'damaged' | 'shrunk'
}

export interface JobJson {
  readonly Volume: string
  readonly Next?: string
  readonly Error?: string
  readonly Suspended?: string
  readonly Verification?: Pick<JobJson, 'Next' | 'Runs'>
  readonly Runs: readonly Readonly<
    Partial<Record<'Kind' | 'StartedAt' | 'EndedAt' | 'Node' | 'Result' | 'Error' | 'Warning' | 'WaitingFor', string>>
  >[]
}

const STATE_NAME = '(swarm state)'
const ID_CHARS = 8
const BACKUP_COLUMNS = {
  ID: 'ID',
  Volume: 'VOLUME',
  CreatedAt: 'CREATED AT',
  Size: 'SIZE',
  Mode: 'MODE',
  Node: 'NODE',
  Target: 'TARGET',
  Retention: 'RETENTION',
  LastVerified: 'LAST VERIFIED',
  Status: 'STATUS',
  Members: 'MEMBERS',
  Dumps: 'DUMPS',
}
const RUN_COLUMNS = {
  Volume: 'VOLUME',
  Kind: 'KIND',
  StartedAt: 'STARTED',
  EndedAt: 'ENDED',
  Node: 'NODE',
  Result: 'RESULT',
  Error: 'ERROR',
}

export const shortBackupId = (id: string): string => id.slice(0, ID_CHARS)

const time = (iso: string | undefined): string => (iso ? rfc3339(Date.parse(iso)) : '')

function plannedRun(job: JobJson): JobJson['Runs'] {
  if (job.Error) return [{ Result: 'blocked', Error: job.Error }]
  if (job.Suspended) return [{ Result: 'suspended', Error: job.Suspended }]
  return job.Next ? [{ Result: 'next', StartedAt: job.Next }] : []
}

function verifications({ Verification: { Runs, Next } = { Runs: [] } }: JobJson): JobJson['Runs'] {
  return Next ? [...Runs, { Kind: 'verify', Result: 'next', StartedAt: Next }] : Runs
}

/** `shoal backup ls` and `runs`. */
export function registerLists(parent: Command, cli: Cli): void {
  parent
    .command('ls')
    .alias('list')
    .description('List the backups on the targets')
    .argument('[volume]')
    .option('--format <format>', FORMAT_HELP, '')
    .option('-q, --quiet', 'only display IDs')
    .option('--target <name>', 'only list this target')
    .action(async (volume: string | undefined, f: ListFlags & { target?: string }) => {
      const { Backups, Errors } = await waitForTarget(
        cli,
        (await cli.api()).get<{ Backups: BackupJson[]; Errors: string[] }>('/shoal/backups', {
          volume,
          target: f.target,
        }),
      )
      const rows = Backups.map((b) => ({
        ...b,
        ID: shortBackupId(b.ID),
        Volume: b.Volume || STATE_NAME,
        Members: b.Members?.join(',') ?? '',
        Dumps: b.Dumps?.map(dumpText).join(',') ?? '',
        Status: b.Status ?? 'ok',
        CreatedAt: time(b.CreatedAt),
        Size: humanSize(b.Size, 3),
        Retention: retentionOf(b),
        LastVerified: b.VerificationError ? 'failed' : time(b.LastVerified) || 'never',
      }))
      const shown = Object.keys(BACKUP_COLUMNS)
        .filter((key) => key !== 'Members' || rows.some((row) => row.Members))
        .filter((key) => key !== 'Dumps' || rows.some((row) => row.Dumps))
        .filter((key) => key !== 'Status' || rows.some((row) => row.Status !== 'ok'))
      if (rows.length > 0 || Errors.length === 0) printList(cli, rows, { columns: BACKUP_COLUMNS, shown, id: 'ID' }, f)
      if (Errors.length > 0) throw new Exit(1, Errors.join('\n'))
    })
  parent
    .command('runs')
    .description('List recent backups, restores and verifications with their results, and the next scheduled backups')
    .argument('[volume]')
    .option('--format <format>', FORMAT_HELP, '')
    .action(async (volume: string | undefined, f: ListFlags) => {
      const jobs = await (await cli.api()).get<JobJson[]>('/shoal/backups/runs', { volume })
      const rows = jobs.flatMap((job) => {
        return [...job.Runs, ...plannedRun(job), ...verifications(job)].map((run) => ({
          Volume: job.Volume || STATE_NAME,
          Kind: run.Kind ?? 'backup',
          StartedAt: time(run.StartedAt),
          EndedAt: time(run.EndedAt),
          Node: run.Node ?? '',
          Result: run.WaitingFor ? 'waiting' : (run.Result ?? ''),
          Error: run.Error ?? run.Warning ?? run.WaitingFor ?? '',
        }))
      })
      printList(cli, rows, { columns: RUN_COLUMNS, shown: Object.keys(RUN_COLUMNS), id: 'Volume' }, f)
    })
}

/** Reports of damage name a dump by its own ID. */
const dumpText = ({ Service, ID, Size, Status }: DumpJson): string =>
  `${Service} (${Status === 'damaged' ? shortBackupId(ID) : humanSize(Size, 3)}${Status === 'ok' ? '' : ` ${Status}`})`

export function retentionOf({ Pinned, ForRepair, Manual }: BackupJson): string {
  if (Pinned) return 'pinned'
  if (ForRepair) return 'repair'
  return Manual ? 'manual' : 'scheduled'
}
