import { posix } from 'node:path'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type { Header, Pack } from 'tar-stream'
import type { BackupSnapshot } from '#proto'
import type { VolumeFileJson } from '../../common/api/cluster-volume.js'
import { invalid, notFound, timeText } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { memberIn } from '../../common/rules/backup-members.js'
import { DATA_DIR, DUMP_FILE } from './backup-volume.js'
import type { Repository, SnapshotFile } from './repository.js'

/** A file or directory in a backup. */
export interface BackupPath {
  readonly volume: string
  readonly snapshot: BackupSnapshot
  /** From the volume's root. */
  readonly path: string
}

export interface ArchiveSource extends BackupPath {
  /** Its name in the archive; "" for its own. */
  readonly name: string
}

interface Found {
  readonly root: SnapshotFile
  /** Devices and FIFOs, which restic would pack as empty files. */
  readonly omitted: ReadonlySet<string>
}

/**
 * Packs a part of a backup as the archive of a container's path is packed. The stream fails unless restic succeeds.
 *
 * @throws notFound `noSuchPath`; invalid `badPath`
 */
export async function readArchive(repository: Repository, source: ArchiveSource): Promise<Readable> {
  const { root, omitted } = await find(repository, source)
  const name = source.name || (root.path === `/${DATA_DIR}` ? source.volume : posix.basename(root.path))
  const { extract, pack } = await import('tar-stream')
  const archive = pack()
  const read = async (stdout: Readable): Promise<void> => {
    await addEntry(archive, { ...headerOf(root), name }, stdout)
    if (root.type !== 'dir') return
    const entries = extract()
    // The loop gets the error too.
    pipeline(stdout, entries).catch(() => {})
    for await (const entry of entries) {
      const path = posix.resolve('/', entry.header.name)
      if (path !== root.path && !omitted.has(path))
        await addEntry(archive, { ...entry.header, name: name + path.slice(root.path.length) }, entry)
      entry.resume()
    }
  }
  const output = Readable.from(archive, { objectMode: false })
  archive.on('error', (e) => output.destroy(e))
  output.once('close', () => archive.destroy())
  repository.dump(source.snapshot.id, root.path.slice(1), read).then(
    () => archive.finalize(),
    (e: Error) => archive.destroy(e),
  )
  return output
}

/** Lists a directory of a backup by name, or one file. @throws notFound `noSuchPath`; invalid `badPath` */
export async function listFiles(repository: Repository, source: BackupPath): Promise<VolumeFileJson[]> {
  const wanted = pathInSnapshot(source)
  const files: SnapshotFile[] = []
  await repository.walk(source.snapshot.id, wanted, (file) => files.push(file), false)
  const root = files.find(({ path }) => path === wanted)
  if (!root) throw noSuchPath(source)
  return (root.type === 'dir' ? files.filter((file) => file !== root) : [root]).map(
    ({ path, size = 0, mode = 0, mtime }) => ({
      name: posix.basename(path),
      size,
      mode,
      mtime: new Date(mtime).toISOString(),
      linkTarget: '',
    }),
  )
}

function pathInSnapshot({ volume, snapshot, path }: BackupPath): string {
  if (path.includes('\0') || path.split('/').includes('..'))
    throw invalid(
      'badPath',
      `invalid path "${printable(path, 200)}": give a path from the root of the volume, without ".."`,
    )
  const relative = posix.resolve('/', path).slice(1)
  if (snapshot.mode === 'command') return `/${relative || DUMP_FILE}`
  return posix.join('/', DATA_DIR, memberIn(snapshot, volume), relative)
}

function noSuchPath({ volume, snapshot, path }: BackupPath): Error {
  const remedy =
    snapshot.mode === 'command'
      ? `it is the output of a command, in the file ${DUMP_FILE}`
      : 'give a path from the root of the volume, or choose another backup'
  const backup = `the backup of ${volume} of ${timeText(snapshot.timeMs)}`
  return notFound('noSuchPath', `${backup} has no "${printable(path, 200)}": ${remedy}`)
}

async function find(repository: Repository, source: BackupPath): Promise<Found> {
  const { volume, snapshot, path } = source
  const shown = printable(path, 200)
  const wanted = pathInSnapshot(source)
  let root: SnapshotFile | undefined
  const omitted = new Set<string>()
  await repository.walk(snapshot.id, wanted, (file) => {
    if (file.path.includes('\ufffd'))
      throw invalid(
        'badPath',
        `"${shown}" has file names that are not UTF-8: use "shoal volume restore --as NEW ${volume}"`,
      )
    if (file.path === wanted) root = file
    else if (!['file', 'dir', 'symlink'].includes(file.type)) omitted.add(file.path)
  })
  if (!root) throw noSuchPath(source)
  if (root.type !== 'file' && root.type !== 'dir')
    throw invalid('badPath', `"${shown}" is a ${root.type}: copy a regular file or a directory`)
  if (root.type === 'file' && posix.resolve('/', path) !== '/' && /\/\.?$/.test(path))
    throw invalid('badPath', `"${shown}" is not a directory`)
  return { root, omitted }
}

function headerOf({ type, uid, gid, size = 0, mode = 0, mtime }: SnapshotFile): Partial<Header> {
  // Go has setuid, setgid and sticky in the bits 23, 22 and 20.
  const special = ((mode >> 12) & 0o6000) | ((mode >> 11) & 0o1000)
  return {
    type: type === 'dir' ? 'directory' : 'file',
    uid,
    gid,
    size,
    mode: (mode & 0o777) | special,
    mtime: new Date(mtime),
  }
}

/** Reads `content` only for a regular file. */
function addEntry(
  archive: Pack,
  entry: Partial<Header> & { name: string },
  content: AsyncIterable<unknown>,
): Promise<void> {
  const { uid = entry.uid, gid = entry.gid } = (entry.pax ?? {}) as { uid?: string; gid?: string }
  // A ustar header has no room for larger IDs. The source's other records would have the old name.
  const header = {
    ...entry,
    pax: Math.max(Number(uid), Number(gid)) > 0o777777 ? { uid: String(uid), gid: String(gid) } : null,
  }
  if (header.type === 'file') return pipeline(content, archive.entry(header))
  return new Promise((resolve, reject) => {
    archive.entry(header, (e) => (e ? reject(e) : resolve())).on('error', reject)
  })
}
