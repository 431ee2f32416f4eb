import type { StatsFs } from 'node:fs'
import { statfs } from 'node:fs/promises'
import { dirname } from 'node:path'
import { type Finding, findings } from '../finding.js'
import type { HostReader } from '../host-reader.js'

export interface DiskFacts {
  /** The data root, or the nearest existing directory above it. */
  readonly path: string
  readonly freeBytes: number
  /** The number of free inodes; null if the file system has no fixed number. */
  readonly freeInodes: number | null
  readonly fileSystem: string
  readonly mountPoint: string
  readonly mountOptions: readonly string[]
  /** Whether the file system supports d_type. Only old XFS file systems do not. */
  readonly hasEntryTypes: boolean
}

/** File systems that lack something that an overlay's upper layer needs: whiteouts, attributes or links. */
const WITHOUT_OVERLAYS =
  /^(nfs\d?|cifs|smb\d?|vfat|msdos|exfat|ntfs3?|fuse.*|9p|ecryptfs|overlay|aufs|squashfs|iso9660|erofs)$/

const GIB = 2 ** 30
const LOW_BYTES = 2 * GIB
/** With less free space, hardly any image can be unpacked. */
const CRITICAL_BYTES = GIB / 8
const LOW_INODES = 100_000
const CRITICAL_INODES = 5000

export async function readDisk(reader: HostReader, dataRoot: string): Promise<DiskFacts> {
  const { path, space } = await nearest(dataRoot)
  const mount = mountOf(reader.text('/proc/self/mountinfo') ?? '', path)
  const info = mount.fileSystem === 'xfs' ? await reader.run('xfs_info', mount.mountPoint) : null
  return {
    path,
    freeBytes: space.bavail * space.bsize,
    freeInodes: space.files === 0 ? null : space.ffree,
    ...mount,
    hasEntryTypes: !/ftype=0/.test(info ?? ''),
  }
}

async function nearest(path: string): Promise<{ path: string; space: StatsFs }> {
  try {
    return { path, space: await statfs(path) }
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code !== 'ENOENT' || dirname(path) === path) throw e
    return nearest(dirname(path))
  }
}

/** The file system that `path` is on: in proc(5)'s mountinfo, the last mount on the longest path above it. */
export function mountOf(
  mountinfo: string,
  path: string,
): Pick<DiskFacts, 'fileSystem' | 'mountPoint' | 'mountOptions'> {
  let found = { fileSystem: '', mountPoint: '', mountOptions: [] as string[] }
  for (const line of mountinfo.split('\n')) {
    const [left = '', right = ''] = line.split(' - ')
    const [, , , , where = '', options = ''] = left.split(' ')
    const point = where.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)))
    const isAbove = point !== '' && (path === point || path.startsWith(point === '/' ? '/' : `${point}/`))
    if (isAbove && point.length >= found.mountPoint.length)
      found = { fileSystem: right.split(' ')[0]!, mountPoint: point, mountOptions: options.split(',') }
  }
  return found
}

export function checkDisk(f: DiskFacts): Finding[] {
  const { ok, warning, fault } = findings('disk')
  const all: Finding[] = []
  const elsewhere = 'choose another directory with --data-root'
  const size = `${(f.freeBytes / GIB).toFixed(1)} GiB`
  if (WITHOUT_OVERLAYS.test(f.fileSystem))
    all.push(
      fault(
        `${f.path} is on ${f.fileSystem}, which cannot store container layers; ${elsewhere}, on ext4, XFS or btrfs`,
      ),
    )
  if (!f.hasEntryTypes)
    all.push(
      fault(
        `the XFS file system at ${f.mountPoint} was made without d_type (ftype=0), which containers' layers need; recreate it with mkfs.xfs, or ${elsewhere}`,
      ),
    )
  if (f.mountOptions.includes('ro'))
    all.push(fault(`${f.mountPoint} is mounted read-only; remount it read-write (check dmesg for file system errors)`))
  // Layers are mounted again without these options, but volumes keep them.
  if (f.mountOptions.includes('noexec'))
    all.push(
      warning(
        `${f.mountPoint} is mounted noexec: programs in volumes cannot be started; mount -o remount,exec ${f.mountPoint}`,
      ),
    )
  if (f.mountOptions.includes('nodev')) all.push(ok(`${f.mountPoint} is mounted nodev: no device nodes in volumes`))
  if (f.freeBytes < LOW_BYTES)
    all.push(
      (f.freeBytes < CRITICAL_BYTES ? fault : warning)(
        `${size} are free at ${f.path}; free some space (shoal system prune), or ${elsewhere}`,
      ),
    )
  if (f.freeInodes !== null && f.freeInodes < LOW_INODES)
    all.push(
      (f.freeInodes < CRITICAL_INODES ? fault : warning)(
        `${f.freeInodes} inodes are free at ${f.path}, and an image takes thousands; remove small files (df -i), or ${elsewhere}`,
      ),
    )
  return all.some((x) => x.severity !== 'ok') ? all : [...all, ok(`${f.fileSystem} at ${f.path}, ${size} free`)]
}
