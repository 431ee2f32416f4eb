import type { Readable } from 'node:stream'
import { printable } from '../../common/printable.js'
import { type Cli, type Command, Exit } from '../command.js'
import { AT_HELP, parseAt } from './input.js'
import { waitForTarget } from './waiting.js'

interface CopyFlags {
  readonly archive?: boolean
  readonly at?: string
  readonly snapshot?: string
  readonly target?: string
}

/** `shoal backup cp`. */
export function registerCopy(parent: Command, cli: Cli): void {
  parent
    .command('cp')
    .description('Copy a file or directory out of a backup')
    .argument('<source>', "VOLUME:PATH, from the volume's root; a command's output is VOLUME:dump")
    .argument('<destination>', 'a local path, CONTAINER:PATH, or "-" for a tar archive on standard output')
    .option('-a, --archive', 'keep the owners of local copies too')
    .option('--at <time>', AT_HELP)
    .option('--snapshot <id>', 'use the backup with this ID')
    .option('--target <name>', "backup target (default: that of the volume's last backup)")
    .action(async (from: string, to: string, f: CopyFlags) => {
      const source = (await import('../container/copy.js')).splitReference(from)
      if (!source) throw new Exit(1, `invalid source "${printable(from)}": give VOLUME:PATH`)
      await copyFromBackup(cli, { volume: source.container, path: source.path, to }, f)
    })
}

/** Copies a path of a volume's backup to a local path, into a container, or to standard output. */
export async function copyFromBackup(
  cli: Cli,
  { volume, path, to }: { readonly volume: string; readonly path: string; readonly to: string },
  f: CopyFlags,
): Promise<void> {
  if (to === '') throw new Exit(1, 'the destination is empty: give a path, CONTAINER:PATH or "-"')
  const { copyArchive } = await import('../container/copy.js')
  const api = await cli.api()
  const query = { volume, path, at: await parseAt(f.at), snapshot: f.snapshot, target: f.target }
  const open = (name: string): Promise<Readable> =>
    waitForTarget(cli, api.stream('GET', '/shoal/backups/archive', { query: { ...query, name } }))
  await copyArchive(api, { path, open }, to, f).catch((e: NodeJS.ErrnoException) => {
    if (e.code !== 'ECONNRESET') throw e
    throw new Exit(1, `the copy is incomplete: try again, or check the backup with "shoal backup verify ${volume}"`)
  })
}
