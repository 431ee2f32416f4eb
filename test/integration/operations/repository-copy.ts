import { createHash } from 'node:crypto'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { start } from '../../support/run.js'
import type { StoredBackup, Volume } from './observations.js'
import type { Site } from './site.js'
import { inStack } from './stack.js'

export interface RepositoryFile {
  /** Within the repository. */
  readonly path: string
  readonly sizeBytes: number
  readonly modifiedMs: number
}

/** `id` is the one that users see. restic's own changes with the tags. */
export type Snapshot = Omit<StoredBackup, 'error'> & { readonly snapshotId: string }

const DIRECTORIES = ['keys', 'snapshots', 'index', 'data']

const repositoryName = (volume: Volume): string => `volumes/${inStack(volume)}`
export const repositoryDir = (site: Site, volume: Volume): string => join(site.targetDir, repositoryName(volume))

/** The files in a directory of a repository, without those that are still being written. */
export function filesOf(repository: string, directory: string): RepositoryFile[] {
  const dir = join(repository, directory)
  const names = existsSync(dir) ? readdirSync(dir, { recursive: true, encoding: 'utf8' }).sort() : []
  return names.flatMap((name) => {
    const stats = /[\da-f]{64}$/.test(name) && statSync(join(dir, name), { throwIfNoEntry: false })
    return stats ? { path: join(directory, name), sizeBytes: stats.size, modifiedMs: stats.mtimeMs } : []
  })
}

/** A volume's repository as it was at one moment. restic reads it without Shoal, a cache, or a concurrent prune. */
export class RepositoryCopy {
  readonly atMs: number
  readonly #dir = mkdtempSync(join(tmpdir(), 'repository-'))
  readonly #password: string

  /** The repository has to exist. Call `remove` afterwards. */
  constructor(
    site: Site,
    readonly volume: Volume,
  ) {
    this.#password = createHash('sha256')
      .update(`${repositoryName(volume)}:${site.key.trim()}`)
      .digest('hex')
    while (!this.#copy(repositoryDir(site, volume))) this.remove()
    this.atMs = Date.now()
  }

  /** The complete backups. */
  async snapshots(): Promise<Snapshot[]> {
    const all = JSON.parse(await this.#restic('snapshots', '--json')) as { id: string; time: string; tags?: string[] }[]
    const backups = all.flatMap(({ id, time, tags = [] }) => {
      if (!tags.includes('complete')) return []
      const firstId = tags.find((tag) => tag.startsWith('id='))?.slice('id='.length)
      return { id: firstId ?? id, snapshotId: id, createdMs: Date.parse(time), isManual: tags.includes('manual') }
    })
    // While its tags are changed, a backup has two snapshots.
    return [...new Map(backups.map((backup) => [backup.id, backup])).values()]
  }

  /** Whether all data of all snapshots can be read. */
  isIntact(): Promise<boolean> {
    return this.#restic('check', '--read-data').then(
      () => true,
      () => false,
    )
  }

  /** Returns what `read` finds in the restored directory. @throws if the snapshot does not restore */
  async restore<T>({ snapshotId }: Snapshot, read: (dir: string) => Promise<T>): Promise<T> {
    const dir = mkdtempSync(join(tmpdir(), 'restored-'))
    try {
      await this.#restic('restore', '--target', dir, snapshotId)
      return await read(dir)
    } finally {
      rmSync(dir, { recursive: true, force: true })
    }
  }

  remove(): void {
    rmSync(this.#dir, { recursive: true, force: true })
  }

  /** False if the repository has changed meanwhile. */
  #copy(source: string): boolean {
    const list = (): string[] => DIRECTORIES.flatMap((name) => filesOf(source, name)).map(({ path }) => path)
    const paths = list()
    for (const name of DIRECTORIES) mkdirSync(join(this.#dir, name), { recursive: true })
    cpSync(join(source, 'config'), join(this.#dir, 'config'))
    try {
      for (const path of paths) cpSync(join(source, path), join(this.#dir, path))
    } catch (e) {
      if ((e as NodeJS.ErrnoException).code === 'ENOENT') return false
      throw e
    }
    return list().join() === paths.join()
  }

  async #restic(...args: string[]): Promise<string> {
    const env = { PATH: process.env.PATH, RESTIC_PASSWORD: this.#password }
    const { running, done } = start('restic', ['--no-cache', '--no-lock', '--repo', this.#dir, ...args], { env })
    // restic repeats a failed read for minutes, but the copy does not change.
    running.stderr!.on('data', (text: Buffer) => text.includes('retrying') && running.kill('SIGKILL'))
    const { status, stdout, stderr } = await done
    if (status !== 0) throw new Error(`restic ${args[0]} has failed: ${stderr.trim().split('\n')[0]}`)
    return stdout
  }
}
