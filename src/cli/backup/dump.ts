import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type { ServiceJson } from '../../common/api/service.js'
import { listOf } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { STACK_LABEL } from '../../common/rules/stack-label.js'
import { labelledGroup } from '../../common/rules/volume-group.js'
import { type Api, ApiError } from '../api.js'
import { type Cli, type Command, Exit } from '../command.js'
import { humanSize, rfc3339 } from '../format/units.js'
import { AT_HELP, parseAt } from './input.js'
import type { BackupJson, DumpJson } from './lists.js'
import { waitForTarget } from './waiting.js'

interface DumpFlags {
  readonly at?: string
  readonly group?: string
  readonly snapshot?: string
  readonly target?: string
}

/** `shoal backup dump`. */
export function registerDump(parent: Command, cli: Cli): void {
  parent
    .command('dump')
    .description("Write a service's latest dump to standard output")
    .argument('<service>')
    .option('--at <time>', AT_HELP)
    .option('--group <name>', 'volume group whose backups have the dump (default: the one that the service mounts)')
    .option('--snapshot <id>', 'use the backup with this ID')
    .option('--target <name>', 'backup target (default: all)')
    .action(async (name: string, f: DumpFlags) => {
      if (f.at !== undefined && f.snapshot !== undefined) throw new Exit(1, 'give either --at or --snapshot')
      if (process.stdout.isTTY) throw new Exit(1, 'refusing to write a dump to a terminal: redirect it, or use a pipe')
      const at = await parseAt(f.at)
      const api = await cli.api()
      const { service, volume } =
        f.group === undefined ? await findGroup(api, name) : { service: name, volume: f.group }
      const { Backups, Errors } = await waitForTarget(
        cli,
        api.get<{ Backups: BackupJson[]; Errors: string[] }>('/shoal/backups', { volume, target: f.target }),
      )
      if (Errors.length > 0) throw new Exit(1, `${Errors.join('\n')}\nTo read only one target, use --target`)
      const atMs = at === undefined ? null : Number(at) * 1000
      const { backup, dump, warning } = chooseDump(Backups, { service, volume, atMs, id: f.snapshot })
      if (warning) cli.err(`WARNING: ${warning}\n`)
      cli.err(`Dump of ${service} from ${backupText(backup)}, ${humanSize(dump.Size, 3)}\n`)
      const query = { volume, dump: service, snapshot: backup.ID, target: backup.Target }
      const archive = await waitForTarget(cli, api.stream('GET', '/shoal/backups/archive', { query }))
      await writeContent(archive).catch((e: NodeJS.ErrnoException) => {
        const remedy = e.syscall === 'write' ? '' : `: try again, or run "shoal backup verify ${volume}"`
        throw new Exit(1, `the output is incomplete (${e.message})${remedy}`)
      })
    })
}

/** Returns the service's name and the group that it mounts. */
async function findGroup(api: Api, name: string): Promise<{ service: string; volume: string }> {
  const { Spec } = await api.get<ServiceJson>(`/services/${encodeURIComponent(name)}`).catch((e: unknown) => {
    if (!(e instanceof ApiError) || e.status !== 404) throw e
    throw new Exit(1, `no such service: ${printable(name)}: give STACK_SERVICE, with --group if it has been removed`)
  })
  const mounts = Spec.TaskTemplate?.ContainerSpec?.Mounts ?? []
  const groups = new Set(
    mounts.flatMap(({ VolumeOptions }) => {
      const labels = VolumeOptions?.Labels ?? {}
      return labelledGroup(labels, labels[STACK_LABEL] ?? Spec.Labels?.[STACK_LABEL]) || []
    }),
  )
  const [volume] = groups
  if (volume !== undefined && groups.size === 1) return { service: Spec.Name, volume }
  const mounted = volume === undefined ? 'no volume group' : listOf([...groups])
  throw new Exit(
    1,
    `${Spec.Name} mounts ${mounted}: use --group. For the output of shoal.backup.command, use "shoal backup cp VOLUME:dump ."`,
  )
}

/** Which dump the user asks for. */
export interface DumpChoice {
  readonly service: string
  readonly volume: string
  readonly atMs: number | null
  readonly id: string | undefined
}

/**
 * Chooses the backup with the ID, or else the latest that has the dump. One whose dump has shrunk or is damaged needs its
 * ID. `all`: the backups of each target, oldest first. Pure.
 */
export function chooseDump(
  all: readonly BackupJson[],
  { service, volume, atMs, id }: DumpChoice,
): { backup: BackupJson; dump: DumpJson; warning: string } {
  const dumpOf = (backup: BackupJson): DumpJson | undefined => backup.Dumps?.find((d) => d.Service === service)
  const list = `see "shoal backup ls ${volume}"`
  const candidates = all.filter((b) =>
    id === undefined
      ? !b.ForRepair && (atMs === null || Math.floor(timeOf(b) / 1000) * 1000 <= atMs)
      : id !== '' && b.ID.startsWith(id.toLowerCase()),
  )
  if (id !== undefined && candidates.length !== 1)
    throw new Exit(1, `${candidates.length} backups of ${volume} have the ID "${printable(id, 80)}": ${list}`)
  const backup = latest(candidates.filter(dumpOf))
  if (!backup) {
    const isUnlimited = id === undefined && atMs === null
    const remedy = isUnlimited ? `deploy it with "shoal protect --dump", then run "shoal backup run ${volume}"` : list
    throw new Exit(1, `there is no ${isUnlimited ? '' : 'such '}dump of ${printable(service)}: ${remedy}`)
  }
  const dump = dumpOf(backup)!
  if (dump.Status !== 'ok' && id === undefined) {
    const good = latest(candidates.filter((b) => dumpOf(b)?.Status === 'ok'))
    const state = dump.Status === 'shrunk' ? 'is much smaller than the one before it' : 'is damaged'
    const other = good ? `the last good one is in ${backupText(good)}` : list
    throw new Exit(1, `the dump of ${service} in ${backupText(backup)} ${state}; ${other}. Choose with --snapshot ID`)
  }
  const last = latest(candidates)!
  const warning = last === backup ? '' : `the later ${backupText(last)} has no dump of ${service}, so this one is older`
  return { backup, dump, warning }
}

const timeOf = ({ CreatedAt }: BackupJson): number => Date.parse(CreatedAt)
const backupText = (backup: BackupJson): string => `backup ${backup.ID.slice(0, 8)} of ${rfc3339(timeOf(backup))}`

/** The order within a target holds even if a clock was wrong. Targets compare only by time. */
const latest = (backups: readonly BackupJson[]): BackupJson | undefined =>
  [...new Map(backups.map((backup) => [backup.Target, backup])).values()].sort((a, b) => timeOf(a) - timeOf(b)).at(-1)

/** Writes the only file of a tar archive to standard output. Rejects if the archive breaks off. */
async function writeContent(archive: Readable): Promise<void> {
  const entries = (await import('tar-stream')).extract()
  const copy = async (): Promise<void> => {
    // An entry is no stream of Node.js, and its own `pipe` would end the output.
    for await (const entry of entries) await pipeline(Readable.from(entry), process.stdout, { end: false })
  }
  await Promise.all([pipeline(archive, entries), copy()])
}
