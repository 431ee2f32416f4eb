import type { ClusterVolumeJson, RetiredCopyJson, VolumeFileJson } from '../../common/api/cluster-volume.js'
import { printable } from '../../common/printable.js'
import type { Api } from '../api.js'
import { copyFromBackup } from '../backup/copy.js'
import { waitForTarget } from '../backup/waiting.js'
import { type Cli, type Command, Exit, type ListFlags, printList } from '../command.js'
import { ago, humanSize } from '../format/units.js'
import { getNode } from '../node-reference.js'
import { volumePath } from './cluster.js'
import { type EarlierData, FROM_HELP, findEarlierData, type VolumeNamer } from './history.js'
import { fetchPoints } from './points.js'

interface SourceFlags {
  readonly from?: string
  readonly retired?: boolean
  readonly node?: string
  readonly copy?: string
  readonly point?: string
}

/** A path in a volume. */
interface Source {
  readonly name: string
  readonly path: string
}

const COLUMNS = { Mode: 'MODE', Size: 'SIZE', Modified: 'MODIFIED', Name: 'NAME', LinkTarget: 'LINK TARGET' }
/** The letters of `ls -l`, by the bit of os.FileMode. A character device also has the bit of a device. */
const TYPES = { d: 31, l: 27, c: 21, b: 26, p: 25, s: 24 }

const sourceFlags = (command: Command): Command =>
  command
    .option('--from <id>', FROM_HELP)
    .option('--point <id>', 'read the restore point with this ID, or "latest"')
    .option('--retired', 'read the newest retired copy instead of the current one')
    .option('--node <node>', 'with --retired: only consider the copies on this node')
    .option('--copy <id>', 'read the copy with this ID; a retired one needs --retired')

/** `volume cp` and `volume files`. */
export function registerFiles(parent: Command, cli: Cli, volumeOf: VolumeNamer): void {
  const parse = async (text: string, forms: string, isPathOptional: boolean): Promise<Source> => {
    const [name = '', path = isPathOptional ? '' : undefined] = text.split(/:(.*)/s)
    if (name === '' || path === undefined) throw new Exit(1, `invalid source "${printable(text)}": give ${forms}`)
    return { name: await volumeOf(name), path }
  }
  sourceFlags(parent.command('cp').description('Copy a file or directory out of a volume or its history'))
    .argument('<source>', "VOLUME:PATH, from the volume's root")
    .argument('<destination>', 'a local path, or "-" for a tar archive on standard output')
    .option('-a, --archive', 'keep the owners of the files')
    .option('-L, --follow-link', 'follow a symbolic link in the source')
    .action(async (from: string, to: string, f: SourceFlags & { archive?: boolean; followLink?: boolean }) =>
      copyFromVolume(cli, await parse(from, 'VOLUME:PATH', false), to, f),
    )
  sourceFlags(parent.command('files').description('List a directory of a volume or its history'))
    .argument('<source>', 'VOLUME or VOLUME:PATH')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('-q, --quiet', 'only display names')
    .action(async (source: string, f: SourceFlags & ListFlags) =>
      listFiles(cli, await parse(source, 'VOLUME or VOLUME:PATH', true), f),
    )
}

/** Returns the backup that --from names, or else the flags that name the same restore point or retired copy. */
async function resolveFrom(
  cli: Cli,
  name: string,
  flags: SourceFlags,
): Promise<SourceFlags & { backup?: EarlierData }> {
  const { from, point, retired, node, copy } = flags
  if (from === undefined) return flags
  const found = await findEarlierData(cli, name, from, { point, retired, node, copy })
  if (found.kind === 'backup') return { backup: found }
  return found.kind === 'restore point' ? { point: found.id } : { retired: true, copy: found.id }
}

async function copyFromVolume(
  cli: Cli,
  { name, path }: Source,
  to: string,
  given: SourceFlags & { archive?: boolean; followLink?: boolean },
): Promise<void> {
  const { copyOut, splitReference } = await import('../container/copy.js')
  if (to === '' || splitReference(to))
    throw new Exit(
      1,
      `invalid destination "${printable(to)}": give a local path, or "-" and pipe it into \`shoal cp - CONTAINER:PATH\``,
    )
  const { backup, ...flags } = { ...given, ...(await resolveFrom(cli, name, given)) }
  if (backup && flags.followLink) throw new Exit(1, "a backup's links cannot be followed: omit --follow-link")
  if (backup)
    return copyFromBackup(cli, { volume: name, path, to }, { ...flags, snapshot: backup.id, target: backup.location })
  const api = await cli.api()
  const archive = { url: `${volumePath(name)}/archive`, query: await sourceQuery(cli, api, name, flags) }
  await copyOut(api, { archive, path }, to, flags).catch((caught: NodeJS.ErrnoException) => {
    if (caught.code !== 'ECONNRESET') throw caught
    throw new Exit(
      1,
      `not all files were copied: the copy of ${name} was ${flags.retired ? 'adopted or removed' : 'moved or replaced'}, ${flags.point ? 'the restore point was deleted, ' : ''}or its node has failed`,
    )
  })
}

async function fetchFiles(cli: Cli, { name, path }: Source, given: SourceFlags): Promise<VolumeFileJson[]> {
  const api = await cli.api()
  const { backup, ...flags } = await resolveFrom(cli, name, given)
  if (!backup)
    return api.get(`${volumePath(name)}/files`, { path: path || '/', ...(await sourceQuery(cli, api, name, flags)) })
  const query = { volume: name, path, snapshot: backup.id, target: backup.location }
  return waitForTarget(cli, api.get<VolumeFileJson[]>('/shoal/backups/files', query))
}

async function listFiles(cli: Cli, source: Source, flags: SourceFlags & ListFlags): Promise<void> {
  const files = await fetchFiles(cli, source, flags)
  const rows = files.map((file) => ({
    Mode: modeText(file.mode),
    Size: humanSize(file.size),
    Modified: file.mtime.replace(/\.\d+Z$/, 'Z'),
    Name: printable(file.name),
    LinkTarget: printable(file.linkTarget),
  }))
  const link = rows.some((row) => row.LinkTarget !== '') ? (['LinkTarget'] as const) : []
  printList(cli, rows, { columns: COLUMNS, shown: ['Mode', 'Size', 'Modified', 'Name', ...link], id: 'Name' }, flags)
}

function modeText(mode: number): string {
  const [type = '-'] = Object.entries(TYPES).find(([, bit]) => (mode >>> bit) & 1) ?? []
  return type + [...'rwxrwxrwx'].map((letter, i) => (mode & (0o400 >> i) ? letter : '-')).join('')
}

/** Returns the parameters that name the copy or the restore point to read. */
async function sourceQuery(cli: Cli, api: Api, name: string, flags: SourceFlags): Promise<Record<string, string>> {
  if (flags.point === undefined) return { copy: await chooseCopy(cli, api, name, flags) }
  if (flags.retired || flags.copy !== undefined || flags.node !== undefined)
    throw new Exit(1, '--point reads the current copy: omit --retired, --copy and --node')
  if (flags.point === '') throw new Exit(1, `--point needs an ID: see \`shoal volume points ${printable(name)}\``)
  // An older daemon would ignore the parameter, and read the present files.
  await fetchPoints(api, name)
  return { point: flags.point }
}

/** The id of the retired copy that the flags mean; "" for the current copy. Others that they fit are named. */
async function chooseCopy(cli: Cli, api: Api, name: string, flags: SourceFlags): Promise<string> {
  if (!flags.retired) {
    if (flags.copy && flags.node === undefined) {
      const { Copies } = await api.get<ClusterVolumeJson>(volumePath(name))
      if (Copies.some(({ ID, State }) => ID === flags.copy && State === 'active')) return flags.copy
    }
    if (flags.node !== undefined || flags.copy !== undefined) throw new Exit(1, '--node and --copy need --retired')
    return ''
  }
  const node = flags.node === undefined ? null : await getNode(api, flags.node)
  const all = await api.get<RetiredCopyJson[]>(`${volumePath(name)}/retired-copies`)
  if (all.length === 0)
    throw new Exit(1, `no node has a retired copy of volume ${printable(name)}: see \`shoal volume ls --cluster\``)
  const [chosen, ...older] = all.filter((c) => c.NodeID === (node?.ID ?? c.NodeID) && c.ID === (flags.copy ?? c.ID))
  if (!chosen) {
    const wanted = [flags.copy, node && `on ${node.Description.Hostname}`].filter(Boolean).join(' ')
    throw new Exit(1, printable(`volume ${name} has no retired copy ${wanted}: it has ${all.map(copyText).join(', ')}`))
  }
  if (older.length > 0)
    cli.err(
      `${printable(`Reading the copy ${copyText(chosen)}. Use --copy for an older one: ${older.map(copyText).join(', ')}`)}\n`,
    )
  return chosen.ID
}

const copyText = ({ ID, Hostname, RetiredAt }: RetiredCopyJson): string =>
  `${ID} (on ${Hostname}${RetiredAt ? `, retired ${ago(Date.now() - Date.parse(RetiredAt))}` : ''})`
